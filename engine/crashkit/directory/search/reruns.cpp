#include "crashkit/directory/search/reruns.hpp"

#include <unistd.h>

#include <algorithm>
#include <utility>

#include "crashkit/directory/search/causes.hpp"
#include "crashkit/directory/search/endings.hpp"
#include "crashkit/directory/search/failing_calls.hpp"
#include "crashkit/directory/search/power_failures.hpp"
#include "crashkit/search/reply_remarks.hpp"
#include "crashkit/trace/failures.hpp"

namespace cinnabar::crash::directory {

namespace {

constexpr size_t kPointsAfterAFailure = 3;  // They are tested whatever the time.
constexpr std::chrono::milliseconds kShortestPatience(10'000);

std::string first_after(const std::string& example, const std::string& last_words) {
    return "first after " + example +
           (last_words.empty() ? "" : ", with the standard error " + quoted_words(last_words));
}

bool has_restart_printed(const WorkloadRun& run) {
    return run.recording.output.size() > run.recording.calls[run.restart.value().call].printed;
}

}  // namespace

bool Reruns::goes_on() const {
    return !is_interrupted_ &&
           (context_.violations.empty() || context_.options.failing_calls.keeps_going);
}

// A saved recording does not say how long its run took.
std::chrono::milliseconds Reruns::patience() const {
    const DirectoryOptions& options = context_.options;
    if (options.completes_rounds || options.uses_recording) return options.workload_time_max;
    return std::min(options.workload_time_max, std::max(kShortestPatience, 10 * first_.time));
}

void Reruns::install(const DirectoryState& state) const {
    DirectoryImage(first_.recording, first_.recording.root).install(state);
}

void Reruns::unless_stopped(const std::function<void()>& step) try {
    if (!is_interrupted_) step();
} catch (const Stopped&) {
    is_interrupted_ = true;
}

WorkloadRun Reruns::record(const Injection& injection) {
    install(DirectoryState(first_.recording));
    WorkloadRun run = record_workload(context_, subject_, patience(), injection);
    is_interrupted_ = run.ending.kind == Ending::Kind::stopped;
    return run;
}

WorkloadRun Reruns::record_restart(const DirectoryState& image, std::string_view printed) {
    install(image);
    WorkloadRun run = directory::record_restart(context_, subject_, patience(), printed);
    is_interrupted_ = run.ending.kind == Ending::Kind::stopped;
    return run;
}

// Otherwise each restart would do nothing, or would look like a violation.
void Reruns::require_second_run() {
    if (std::exchange(has_run_twice_, true)) return;
    const WorkloadRun run = record({.restarts = true});
    unless_stopped([&] {
        const Recording& recording = run.recording;
        const Restart& restart = run.restart.value();
        usual_deaths_ = restart.ending.deaths;
        restart_prints_ = has_restart_printed(run);
        const auto failure = failure_of_restart(run);
        // A fault is a violation wherever it happens.
        if (std::vector<Violation> all = faults_of_restart(restart); !all.empty()) {
            if (failure) all.push_back(*failure);
            const Examination examination{.recording = recording,
                                          .subject = subject_,
                                          .scope = {.circumstance = "after the end"}};
            for (const Violation& violation : all) add_ending(examination, {violation});
            return;
        }
        std::string wrong = failure ? failure->what : "";
        // An accepted violation may show here too. The searches then tell it from others.
        if (wrong.empty() && context_.accepted.empty())
            wrong = Recoveries(context_, recording, subject_, 1)
                        .judge(final_state_of(recording), recording.output)
                        .what;
        if (!wrong.empty())
            throw_error(Errc::invalid_argument,
                        "restarts need a workload that can run twice in its directory, and a "
                        "recovery that accepts the output of both runs; the second finds "
                        "CINNABAR_RESTARTED=1" +
                            (failure && !restart.has_stray_signal ? "" : context_.possible_harm()) +
                            ". Without any failure: " + wrong);
    });
}

Examination Reruns::examination_of(const WorkloadRun& run, size_t call, uint64_t runs) const {
    Examination examination{.recording = run.recording,
                            .subject = subject_,
                            .options = context_.options.search,
                            .scope = {.after = time_of(call),
                                      .certain_points = kPointsAfterAFailure,
                                      .time_max = examined_.time_max / static_cast<int64_t>(runs) +
                                                  std::chrono::milliseconds(1),
                                      .images_min = kSecondImagesMin,
                                      .without_failure = &first_.recording},
                            .jobs = context_.options.jobs,
                            .is_saved_with_violations = true};
    examination.options.fixes_max = examination.options.recovery_crashes_max = 0;
    return examination;
}

bool Reruns::search(const Examination& examination) {
    context_.remark_on_limits_of(examination.recording);
    if (examination.recording.may_hide_early_reply) context_.remark(kHiddenReplyRemark);
    const Examined one = examine(context_, examination);
    context_.progress = [] { return "running the workload again"; };
    if (!context_.violations.empty() && examination.recording.has_output_dated_back)
        context_.remark(kDatedBackRemark);
    Report& report = examined_.report;
    report.recoveries += one.report.recoveries;
    report.stopped = report.stopped || one.report.stopped;
    is_interrupted_ = one.is_interrupted;
    return one.has_completed_rounds;
}

std::optional<Violation> Reruns::failure_of_restart(const WorkloadRun& run) const {
    return directory::failure_of_restart(run, subject_, time_for_restart(context_, patience()),
                                         usual_deaths_);
}

void Reruns::add_ending(const Examination& examination, Explanation found) {
    found.violation.cause.append(kCauseSeparator).append(examination.scope.circumstance);
    add_finding(context_, examination, std::move(found));
}

void Reruns::remark_on(const Ending& ending, const std::string& last_words,
                       const std::string& after, const std::string& example) {
    const std::string first = first_after(example, last_words);
    for (const Death& death : ending.deaths)
        context_.remark("after " + after + ", a process of the workload died: " + death.text(),
                        first);
    if (!ending.deaths.empty() || ending.kind == Ending::Kind::exited) return;
    if (const std::string what = text_of_ending(ending, patience()); !what.empty())
        context_.remark("after " + after + ", " + what, first);
}

void Reruns::remark_on_restart(const WorkloadRun& run, const std::string& after,
                               const std::string& example) {
    if (restart_prints_ && !has_restart_printed(run))
        context_.remark(
            "after " + after +
                ", the restart has ended well but printed nothing, unlike "
                "one after no failure; does a script ignore the exit code of a program?",
            first_after(example, run.restart.value().last_words));
}

void rerun_workload(Context& context, const WorkloadRun& first, Subject& subject,
                    Examined& examined) {
    // The directory may have changed since a saved recording was made.
    std::optional<Recording> present;
    if (context.options.uses_recording) present.emplace(record_directory(context));
    const Recording& kept = present ? *present : first.recording;
    const auto restore = [&] {
        DirectoryImage(kept, kept.root).install(final_state_of(kept));
        if (::syncfs(open_to_read(kept.root).get()) != 0)
            throw_system_error("cannot sync the tested directory");
    };
    try {
        Reruns reruns(context, first, subject, examined);
        if (context.options.failing_calls.any()) fail_calls(reruns);
        if (context.options.failing_calls.restarts && reruns.goes_on())
            restart_after_power_failures(reruns);
    } catch (...) {
        restore();
        throw;
    }
    restore();
}

}  // namespace cinnabar::crash::directory
