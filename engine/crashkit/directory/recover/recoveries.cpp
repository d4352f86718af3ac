#include "crashkit/directory/recover/recoveries.hpp"

#include <algorithm>
#include <vector>

#include "base/check.hpp"
#include "crashkit/search/findings.hpp"
#include "crashkit/search/tracing_remarks.hpp"
#include "crashkit/trace/failures.hpp"
#include "crashkit/trace/paths.hpp"

namespace cinnabar::crash::directory {

namespace {

constexpr std::chrono::milliseconds kRecoveryPollTime(50);

std::string new_spare_directory(const Places& places, uint32_t slot) {
    std::string spare = image_path(places, slot) + ".spare";
    remove_tree(spare);
    if (::mkdir(spare.c_str(), S_IRWXU) != 0)
        throw_system_error(in_quotes(spare) + " cannot be created");
    return spare;
}

}  // namespace

Recoveries::Slot::Slot(const Context& context, const Recording& recording, Subject& subject,
                       uint32_t number)
    : image(recording, image_path(context.places, number),
            new_spare_directory(context.places, number)),
      worker(start_recovery_worker(context, recording, subject, number)) {}

Recoveries::Recoveries(Context& context, const Recording& recording, Subject& subject,
                       uint32_t jobs, std::optional<bool> may_refuse)
    : context_(context),
      recording_(recording),
      subject_(subject),
      jobs_(jobs),
      may_refuse_(may_refuse) {}

Recoveries::Key Recoveries::key_of(const DirectoryState& state, std::string_view printed) const {
    return {state.hash(),
            subject_.recovery_reads_output() ? std::hash<std::string_view>()(printed) : 0};
}

void Recoveries::prepare(const DirectoryState& state, std::string_view printed) {
    Run& run = known_[key_of(state, printed)].first;
    const bool was_hurried = run.outcome != nullptr && run.time_max < time_.limit() &&
                             run.outcome->first.kind == Ending::Kind::timed_out;
    if (was_hurried) run = {};
    if (!run.is_started) start(run, state, printed);
}

Verdict Recoveries::judge(const DirectoryState& state, std::string_view printed, bool confirms) {
    Verdict verdict = verdict_on(outcome_of(state, printed), printed);
    Known& known = known_.at(key_of(state, printed));
    const bool is_new = !std::exchange(known.is_judged, true);
    if (verdict.is_refusal && may_refuse()) {
        refusals_ += is_new ? 1 : 0;
        return {};
    }
    if (verdict.what.empty() || !confirms) return verdict;
    const Outcome& second = run_alone(known.second, state, printed);
    if (&second == known.first.outcome || !verdict_on(second, printed).what.empty()) return verdict;
    return {ViolationKind::not_deterministic,
            "first '" + verdict.what + "', but a second recovery of the same image succeeded"};
}

// A recovery that ran beside others counts only if nothing suggests that they have collided.
const Recoveries::Outcome& Recoveries::outcome_of(const DirectoryState& state,
                                                  std::string_view printed) {
    prepare(state, printed);
    Run& run = known_.at(key_of(state, printed)).first;
    while (run.outcome == nullptr) finish_one();
    if (run.is_alone) return *run.outcome;
    const std::string beside = verdict_on(*run.outcome, printed).what;
    if (beside.empty() && !run.found_address_in_use) return *run.outcome;
    const Run parallel = std::exchange(run, {});
    const std::string alone = verdict_on(run_alone(run, state, printed), printed).what;
    const bool shares_address = parallel.found_address_in_use && !run.found_address_in_use;
    if (beside.empty() == alone.empty() && (!shares_address || beside.empty())) return *run.outcome;
    throw_error(Errc::invalid_argument,
                "recoveries collide when they run in parallel: " +
                    (shares_address  ? "one found its port or socket in use"
                     : alone.empty() ? "an image that passes alone failed with " + in_quotes(beside)
                                     : "an image that fails alone has passed") +
                    "; derive their ports and outside files from $CINNABAR_SLOT, raise their time "
                    "limit, or use one job" +
                    context_.possible_harm());
}

const Recoveries::Outcome& Recoveries::run_alone(Run& run, const DirectoryState& state,
                                                 std::string_view printed) {
    if (run.outcome != nullptr) return *run.outcome;
    while (running_ > 0) finish_one();
    start(run, state, printed);
    finish_one();
    return *run.outcome;
}

void Recoveries::start(Run& run, const DirectoryState& state, std::string_view printed) {
    if (running_ == jobs_) finish_one();
    if (running_ == slots_.size())
        slots_.emplace_back(context_, recording_, subject_, static_cast<uint32_t>(slots_.size()));
    Slot& slot = *std::ranges::find(slots_, nullptr, &Slot::run);
    if (context_.has_outside_checker) slot.image.invalidate_all();
    slot.image.install(state);
    for (const std::string& refused : slot.image.refused())
        context_.remark(
            "the system does not let the images keep the " + refused +
            " of the directory's files; run as root, with an image directory on the same "
            "kind of file system");
    run.time_max = time_.limit();
    run.began = std::chrono::steady_clock::now();
    request_recovery(slot.worker, printed, run.time_max);
    slot.run = &run;
    run.is_started = true;
    if (++running_ == 1) return;
    for (Slot& other : slots_)
        if (other.run != nullptr) other.run->is_alone = false;
}

void Recoveries::finish_one() {
    CNB_CHECK(running_ > 0);
    std::vector<const os::WorkerProcess*> workers;
    workers.reserve(slots_.size());
    for (const Slot& slot : slots_) workers.push_back(slot.run == nullptr ? nullptr : &slot.worker);
    std::optional<size_t> ready;
    while (!ready) {
        if (!context_.goes_on()) throw Stopped();
        ready = os::wait_for_any(workers, kRecoveryPollTime);
    }
    Slot& slot = *std::next(slots_.begin(), static_cast<ptrdiff_t>(*ready));
    Recovered recovered = receive_recovered(slot.worker);
    slot.image.invalidate(recovered.changes);
    // A store through a mapping need not change a file's time, so a likely hand-over counts too.
    if (!context_.has_outside_checker &&
        ((recovered.has_connected && !recovered.has_opened_a_file) ||
         slot.image.has_unexplained_change())) {
        context_.has_outside_checker = true;
        context_.remark(
            "a process that the recovery has not started seems to use its image, so each image is "
            "built anew, and that process is not itself crashed");
    }
    if (!context_.has_outside_checker && recovered.has_connected && !recovered.has_bound)
        context_.remark(text_of(Limit::outside_process));
    if (recovered.has_stray_signal &&
        (recovered.ending.kind != Ending::Kind::exited || recovered.ending.number != 0))
        context_.remark(kInterruptedWaitRemark);
    Run& run = *std::exchange(slot.run, nullptr);
    --running_;
    ++count_;
    if (recovered.ending.kind == Ending::Kind::exited)
        time_.note_end(std::chrono::steady_clock::now() - run.began);
    run.outcome = &*outcomes_.emplace(recovered.ending, std::move(recovered.said)).first;
    run.found_address_in_use = recovered.found_address_in_use;
    for (const std::string& pattern : recovered.changes.patterns)
        run.pattern_of_changes += std::hash<std::string>()(pattern);
    has_opened_ = has_opened_ || recovered.has_opened_its_image || context_.has_outside_checker;
    if (!recovered.original_opened.empty())
        context_.remark("the recovery reads " + in_quotes(recovered.original_opened) +
                        " in the tested directory instead of its image: is an absolute path stored "
                        "somewhere?");
}

uint64_t Recoveries::pattern_of_changes(const DirectoryState& state,
                                        std::string_view printed) const {
    return known_.at(key_of(state, printed)).first.pattern_of_changes;
}

bool Recoveries::has_refused(const DirectoryState& state, std::string_view printed) {
    return printed.empty() && verdict_on(outcome_of(state, printed), printed).is_refusal;
}

// Data that the directory held before the workload, and that the recovery accepts, is as good as
// acknowledged.
bool Recoveries::may_refuse() {
    if (!may_refuse_)
        may_refuse_ = std::ranges::none_of(recording_.nodes,
                                           [](const Node& node) { return node.size > 0; }) ||
                      !verdict_on(outcome_of(DirectoryState(recording_), ""), "").what.empty();
    return *may_refuse_;
}

std::optional<std::string> Recoveries::failure_without_a_crash() {
    const Verdict after =
        verdict_on(outcome_of(final_state_of(recording_), recording_.output), recording_.output);
    // An exception of the oracle is reported as the oracle's.
    if (after.what.empty() || after.kind == ViolationKind::oracle_threw ||
        verdict_on(outcome_of(DirectoryState(recording_), ""), "").what.empty())
        return std::nullopt;
    return after.what;
}

Verdict Recoveries::verdict_on(const Outcome& outcome, std::string_view printed) {
    if (outcome.first.kind == Ending::Kind::timed_out)
        return {ViolationKind::hung,
                "recovery did not finish within " + std::to_string(time_.limit().count()) + " ms"};
    if (outcome.second.size() > kDigestBytesMax)
        return {ViolationKind::threw,
                "the output of the recovery exceeds " + size_text(kDigestBytesMax)};
    Verdict verdict = subject_.judge(outcome.first, outcome.second, printed);
    // A script may overlook the death of a program, as in a pipeline. An accepted message must not
    // hide that either.
    for (const Death& death : outcome.first.deaths) {
        if (!death.is_fault()) continue;
        const std::string died = "a process of the recovery died: " + death.text();
        if (verdict.what.empty() || verdict.is_refusal)
            verdict = {ViolationKind::crashed, died};
        else if (!outcome.first.shows(death))
            verdict.what += "; " + died;
    }
    return verdict;
}

}  // namespace cinnabar::crash::directory
