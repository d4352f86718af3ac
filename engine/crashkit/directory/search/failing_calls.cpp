#include "crashkit/directory/search/failing_calls.hpp"

#include <unistd.h>

#include <algorithm>
#include <random>
#include <tuple>

#include "crashkit/directory/failures.hpp"
#include "crashkit/directory/model/call_text.hpp"
#include "crashkit/directory/model/similar_names.hpp"
#include "crashkit/directory/search/turns.hpp"
#include "crashkit/explain/violation.hpp"

namespace cinnabar::crash::directory {

namespace {

constexpr size_t kPointsAfterAFailure = 3;  // They are tested whatever the time.
constexpr std::chrono::milliseconds kShortestPatience(10'000);

std::vector<Fault> faults_of(FallibleCall::Kind kind, const FailingCalls& wanted) {
    using Kind = FallibleCall::Kind;
    if (kind == Kind::write && wanted.writes)
        return {Fault::no_space, Fault::short_write, Fault::io};
    if ((kind == Kind::sync && wanted.syncs) || (kind == Kind::rename && wanted.renames))
        return {Fault::io, Fault::no_space};
    return {};
}

std::vector<Injection> injections_for(const WorkloadRun& run, const DirectoryOptions& options) {
    const SimilarNames names(run.recording.calls);
    std::map<std::tuple<size_t, FallibleCall::Kind, std::string>, std::vector<Injection>> alike;
    for (const FallibleCall& call : run.fallible_calls) {
        const std::vector<Fault> faults = faults_of(call.kind, options.failing_calls);
        for (size_t rank = 0; rank < faults.size(); ++rank)
            alike[{rank, call.kind, names.pattern_of_path(call.path)}].push_back(
                {call, faults[rank]});
    }
    std::mt19937_64 random(options.search.seed);
    for (auto& [key, group] : alike) std::ranges::shuffle(group, random);
    return in_turns(alike);
}

class FailingRuns {
  public:
    FailingRuns(Context& context, const WorkloadRun& first, Subject& subject, off_t input_at,
                Examined& examined)
        : context_(context),
          first_(first),
          subject_(subject),
          input_at_(input_at),
          examined_(examined) {}

    void run() {
        const std::vector<Injection> all = injections_for(first_, context_.options);
        const auto runs = std::min<uint64_t>(all.size(), context_.options.failing_calls.runs_max);
        Report& report = examined_.report;
        if (all.empty())
            context_.remark("the workload makes no call of the kinds that were to fail");
        for (size_t at = 0; at < runs && report.clean() && !report.stopped; ++at)
            run_with(all[at], examined_.time_max / static_cast<int64_t>(runs) +
                                  std::chrono::milliseconds(1));
        report.rounds +=
            text_of_stage("failing calls", report.failing_runs, all.size(), unfinished_) +
            (runs < all.size() ? " (see --fail-runs)" : "");
        if (!report.clean() && report.failing_runs < runs) report.stopped = true;
        if (missed_ == 0) return;
        const std::string cause =
            "the workload does not repeat its calls: " + std::to_string(missed_) + " of " +
            explain::count_text(missed_ + report.failing_runs, "further run") +
            " ended before the call that was to fail" +
            (last_miss_.empty() ? "" : " (" + last_miss_ + ")") +
            "; does it depend on time, on its standard input, or on files outside the directory?";
        if (report.failing_runs <= missed_ && report.clean() && !report.stopped)
            throw Failed(Errc::invalid_argument, cause);
        context_.remark(cause);
    }

  private:
    void run_with(const Injection& injection, std::chrono::milliseconds time) {
        const DirectoryOptions& options = context_.options;
        Report& report = examined_.report;
        DirectoryImage(first_.recording, first_.recording.root)
            .install(DirectoryState(first_.recording));
        if (input_at_ >= 0) ::lseek(STDIN_FILENO, input_at_, SEEK_SET);
        const WorkloadRun run = record_workload(
            context_, subject_,
            std::min(options.workload_time_max, std::max(kShortestPatience, 10 * first_.time)),
            injection);
        report.stopped = run.ending.kind == Ending::Kind::stopped;
        if (report.stopped) return;
        const std::vector<Call>& calls = run.recording.calls;
        const auto failure = static_cast<size_t>(
            std::ranges::find(calls, Call::Action::failure, &Call::action) - calls.begin());
        if (failure == calls.size()) {
            ++missed_;
            last_miss_ = run.recording.workload_end;
            return;
        }
        ++report.failing_runs;
        const std::string failed = text_of_call(run.recording, failure);
        if (run.ending.kind == Ending::Kind::timed_out)
            context_.remark("after a " + calls[failure].function + ", " +
                            run.recording.workload_end);
        Examination examination{
            .recording = run.recording,
            .subject = subject_,
            .options = options.search,
            .scope = {.after = time_of(failure),
                      .certain_points = kPointsAfterAFailure,
                      .time_max = time,
                      .images_min = kSecondImagesMin},
            .jobs = options.jobs,
            .stage = "failing call " + std::to_string(report.failing_runs) + ", ",
            .annotate = [&](Violation& violation) {
                violation.where += ", after the " + failed;
                violation.since =
                    "the run has no violation without that failure, among the images tried";
            }};
        examination.options.fixes_max = examination.options.recovery_crashes_max = 0;
        Examined one = examine(context_, examination);
        Report& found = one.report;
        unfinished_ += one.has_completed_rounds ? 0 : 1;
        report.recoveries += found.recoveries;
        report.violations = std::move(found.violations);
        report.stopped = found.stopped;
    }

    Context& context_;
    const WorkloadRun& first_;
    Subject& subject_;
    const off_t input_at_;
    Examined& examined_;
    uint64_t unfinished_ = 0;
    uint64_t missed_ = 0;
    std::string last_miss_;  // how that run ended, if not well
};

}  // namespace

void fail_calls(Context& context, const WorkloadRun& first, Subject& subject, off_t input_at,
                Examined& examined) {
    const auto restore = [&] {
        DirectoryImage(first.recording, first.recording.root)
            .install(final_state_of(first.recording));
        if (::syncfs(open_to_read(first.recording.root).get()) != 0)
            throw_system_error("cannot sync the tested directory");
    };
    try {
        FailingRuns(context, first, subject, input_at, examined).run();
    } catch (...) {
        restore();
        throw;
    }
    restore();
}

}  // namespace cinnabar::crash::directory
