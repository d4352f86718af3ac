#include "crashkit/directory/recoveries.hpp"

#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <fstream>

#include "crashkit/crash/desk.hpp"
#include "crashkit/directory/failures.hpp"
#include "crashkit/directory/links.hpp"
#include "crashkit/directory/paths.hpp"

namespace cinnabar::crash::directory {

namespace {

// The address space is not limited, because Go, Java and LMDB reserve far more than they use.
void limit_recovery(uint64_t bytes_max) {
    ::setpgid(0, 0);  // A signal from the terminal must not look like a failure of the recovery.
    const rlimit no_core = {0, 0};
    ::setrlimit(RLIMIT_CORE, &no_core);
    std::ifstream statm("/proc/self/statm");
    uint64_t pages = 0;
    for (int field = 0; field < 6; ++field) statm >> pages;  // The sixth counts data and stack.
    const rlim_t used = pages * static_cast<uint64_t>(::getpagesize());
    if (!statm || bytes_max >= RLIM_INFINITY - used) return;
    const rlimit data = {used + bytes_max, used + bytes_max};
    ::setrlimit(RLIMIT_DATA, &data);
}

}  // namespace

Verdict Recoveries::judge(const DirectoryState& state, std::string_view printed, bool confirms) {
    Known& known =
        known_[{state.hash(),
                subject_.recovery_reads_output() ? std::hash<std::string_view>()(printed) : 0}];
    const bool is_new = known.first == nullptr;
    if (is_new) known.first = recover(state, printed);
    Verdict verdict = verdict_on(*known.first, printed);
    if (verdict.is_refusal && !starts_with_data()) {
        refusals_ += is_new ? 1 : 0;
        return {};
    }
    if (verdict.what.empty() || !confirms) return verdict;
    if (known.second == nullptr) known.second = recover(state, printed);
    if (known.second == known.first || !verdict_on(*known.second, printed).what.empty())
        return verdict;
    return {ViolationKind::not_deterministic,
            "first '" + verdict.what + "', but a second recovery of the same image succeeded"};
}

// Whether the directory held data before the workload, and the recovery accepts that. Such data is
// as good as acknowledged.
bool Recoveries::starts_with_data() {
    if (starts_with_data_) return *starts_with_data_;
    starts_with_data_ = false;
    if (std::ranges::any_of(recording_.nodes, [](const Node& node) { return node.size > 0; })) {
        const Verdict verdict = verdict_on(*recover(DirectoryState(recording_), ""), "");
        refusals_ += verdict.is_refusal ? 1 : 0;
        starts_with_data_ = verdict.what.empty();
    }
    return *starts_with_data_;
}

Verdict Recoveries::verdict_on(const Outcome& outcome, std::string_view printed) {
    if (outcome.first.kind == Ending::Kind::timed_out)
        return {ViolationKind::hung, "recovery did not finish within " +
                                         std::to_string(options_.recovery_time_max.count()) +
                                         " ms"};
    if (outcome.second.size() > Desk::kTextMax)
        return {ViolationKind::threw,
                "the output of the recovery exceeds " + size_text(Desk::kTextMax)};
    return subject_.judge(outcome.first, outcome.second, printed);
}

const Recoveries::Outcome* Recoveries::recover(const DirectoryState& state,
                                               std::string_view printed) {
    image_.install(state);
    said_.clear();
    const Job job{.body =
                      [&](int output) {
                          limit_recovery(options_.recovery_memory_bytes_max);
                          return subject_.recover(image_.root(), printed, output);
                      },
                  .watched = image_.root(),
                  .filter = filter_,
                  .time_max = options_.recovery_time_max,
                  .goes_on = goes_on_};
    const Ending ending = tracer_.run(job, *this);
    if (ending.kind == Ending::Kind::stopped) throw Stopped();
    ++count_;
    return &*outcomes_.emplace(ending, said_).first;
}

void Recoveries::check_access(const FileCall& call) {
    if (const auto changed = changed_below(call, recording_.root))
        throw Failed(Errc::invalid_argument,
                     "the recovery was stopped before it changed " + in_quotes(*changed) +
                         " in the tested directory; it must use the path that it is given, and no "
                         "absolute path that is stored in its files");
    if (const auto outside = escape_of(call, recording_.outward_links))
        throw Failed(Errc::invalid_argument,
                     "the recovery was stopped before it changed " + in_quotes(*outside) +
                         " through a link that leads out of the directory; replace the link with "
                         "its target");
    has_opened_ = has_opened_ || relative_to(image_.root(), call.path);
    const auto original = relative_to(recording_.root, call.path);
    if (original && !original_opened_ && call.status && S_ISREG(call.status->st_mode) &&
        std::ranges::count(recording_.calls, *original, &Call::path) > 0)
        original_opened_ = original;
}

Observer::Next Recoveries::begin(const FileCall& call) {
    check_access(call);
    if (call.verb != FileCall::Verb::write) {
        image_.note(call);
        return Next::ignore;
    }
    if (!call.status || !S_ISREG(call.status->st_mode)) return Next::ignore;
    // The offset is read at the start, so another write must not move it meanwhile.
    return call.function == std::string_view("splice") ? Next::follow : Next::follow_alone;
}

void Recoveries::end(const FileCall& call, std::optional<int64_t> result) {
    if (result && *result <= 0) return;
    FileCall written = call;
    if (result) written.length = static_cast<uint64_t>(*result);
    image_.note(written);
}

void Recoveries::output(std::string_view bytes) {
    if (said_.size() <= Desk::kTextMax) said_ += bytes;
}

}  // namespace cinnabar::crash::directory
