#include "crashkit/directory/search/failing_calls.hpp"

#include <unistd.h>

#include <algorithm>
#include <random>
#include <tuple>

#include "crashkit/directory/failures.hpp"
#include "crashkit/directory/model/call_text.hpp"
#include "crashkit/directory/model/similar_names.hpp"
#include "crashkit/directory/search/causes.hpp"
#include "crashkit/directory/search/turns.hpp"
#include "crashkit/explain/violation.hpp"

namespace cinnabar::crash::directory {

namespace {

constexpr size_t kPointsAfterAFailure = 3;  // They are tested whatever the time.
constexpr std::chrono::milliseconds kShortestPatience(10'000);
constexpr uint32_t kRefusalsOfAFullDisk = 8;

// The most telling failure of each kind of call comes first.
std::vector<Injection> failures_of(FallibleCall::Kind kind, const FailingCalls& wanted) {
    using Kind = FallibleCall::Kind;
    std::vector<Injection> all;
    if (kind == Kind::sync && wanted.syncs)
        all = {{Fault::io}, {.fault = Fault::io, .evicts = true}, {Fault::no_space}};
    if (kind == Kind::write && wanted.writes)
        all = {{Fault::no_space},
               {Fault::short_write, 1},
               {Fault::short_write},
               {Fault::io},
               {Fault::short_write, kRefusalsOfAFullDisk}};
    if (kind == Kind::allocate && wanted.writes) all.push_back({Fault::no_space, 1});
    if (kind == Kind::create && wanted.writes)
        all = {{Fault::no_space}, {Fault::no_space, kRefusalsOfAFullDisk}};
    if (kind == Kind::rename && wanted.renames) all = {{Fault::io}, {Fault::no_space}};
    for (Injection& one : all) one.restarts = wanted.restarts;
    if (wanted.kills && kind != Kind::create)
        all.insert(all.begin() + (all.empty() ? 0 : 1), {.fault = Fault::kill, .restarts = true});
    return all;
}

std::vector<Injection> injections_for(const WorkloadRun& run, const DirectoryOptions& options) {
    const SimilarNames names(run.recording.calls);
    std::map<std::tuple<size_t, FallibleCall::Kind, std::string>, std::vector<Injection>> alike;
    for (const FallibleCall& call : run.fallible_calls) {
        size_t rank = 0;
        for (Injection& one : failures_of(call.kind, options.failing_calls)) {
            one.call = call;
            alike[{rank++, call.kind, names.pattern_of_path(call.path)}].push_back(one);
        }
    }
    std::mt19937_64 random(options.search.seed);
    for (auto& [key, group] : alike) std::ranges::shuffle(group, random);
    return in_turns(alike);
}

std::string aftermath_of(const Injection& injection) {
    return std::string(injection.refusals > 0 ? " on a full disk" : "") +
           (injection.evicts ? ", whose data left the page cache" : "") +
           (injection.restarts ? ", in a run with a restart" : "");
}

class FailingRuns {
  public:
    FailingRuns(Context& context, const WorkloadRun& first, Subject& subject, Examined& examined)
        : context_(context), first_(first), subject_(subject), examined_(examined) {}

    void run() {
        const std::vector<Injection> all = injections_for(first_, context_.options);
        const auto runs = std::min<uint64_t>(all.size(), context_.options.failing_calls.runs_max);
        Report& report = examined_.report;
        if (all.empty())
            context_.remark("the workload makes no call of the kinds that were to fail");
        if (std::ranges::any_of(all, &Injection::restarts)) require_second_run();
        for (size_t at = 0; at < runs && goes_on(); ++at)
            run_with(all[at], examined_.time_max / static_cast<int64_t>(runs) +
                                  std::chrono::milliseconds(1));
        report.rounds +=
            text_of_stage("failing calls", report.failing_runs, all.size(), unfinished_) +
            (runs < all.size() ? " (see --fail-runs)" : "");
        if (is_interrupted_ || report.failing_runs + missed_ < runs) report.stopped = true;
        if (missed_ == 0) return;
        const std::string cause =
            "the workload does not repeat its calls: " + std::to_string(missed_) + " of " +
            explain::count_text(missed_ + report.failing_runs, "further run") +
            " ended before the call that was to fail" +
            (last_miss_.empty() ? "" : " (" + last_miss_ + ")") +
            "; does it depend on time, on its standard input, or on files outside the directory?";
        if (report.failing_runs <= missed_ && context_.violations.empty() && !report.stopped)
            throw_error(Errc::invalid_argument, cause);
        context_.remark(cause);
    }

  private:
    bool goes_on() const {
        return !is_interrupted_ &&
               (context_.violations.empty() || context_.options.failing_calls.keeps_going);
    }

    std::chrono::milliseconds patience() const {
        const DirectoryOptions& options = context_.options;
        if (options.completes_rounds) return options.workload_time_max;
        return std::min(options.workload_time_max, std::max(kShortestPatience, 10 * first_.time));
    }

    WorkloadRun record(const Injection& injection) {
        DirectoryImage(first_.recording, first_.recording.root)
            .install(DirectoryState(first_.recording));
        WorkloadRun run = record_workload(context_, subject_, patience(), injection);
        context_.progress = [] { return "restarting the workload"; };
        is_interrupted_ = run.ending.kind == Ending::Kind::stopped;
        return run;
    }

    // Otherwise each restart would do nothing, or would look like a violation.
    void require_second_run() try {
        const WorkloadRun run = record({.restarts = true});
        if (is_interrupted_) return;
        const Recording& recording = run.recording;
        std::string wrong = text_of_ending(run.restart.value(), patience());
        if (!wrong.empty() && !run.last_words.empty()) wrong += ": " + run.last_words;
        // An accepted violation may show here too. The searches then tell it from others.
        if (wrong.empty() && context_.accepted.empty())
            wrong = Recoveries(context_, recording, subject_, 1)
                        .judge(final_state_of(recording), recording.output)
                        .what;
        if (!wrong.empty())
            throw_error(Errc::invalid_argument,
                        "restarts need a workload that can run twice in its directory, and a "
                        "recovery that accepts the output of both runs; the second finds "
                        "CINNABAR_RESTARTED=1. Without any failure: " +
                            wrong);
    } catch (const Stopped&) {
        is_interrupted_ = true;
    }

    // A program may stop with an error after a failed call, but it should start again.
    void remark_on(const WorkloadRun& run, const Ending& ending, size_t failure, bool is_restart) {
        std::string what = text_of_ending(ending, patience());
        if (ending.fatal_signal != 0)
            what =
                std::string("a process of the workload died: ") + ::strsignal(ending.fatal_signal);
        else if (what.empty() || (ending.kind == Ending::Kind::exited && !is_restart))
            return;
        context_.remark(
            "after a " + run.recording.calls[failure].function +
                (is_restart ? " and a restart, " : ", ") + what,
            "first after the " + text_of_call(run.recording, failure) +
                (run.last_words.empty() ? "" : ", with the standard error " + run.last_words));
    }

    void run_with(const Injection& injection, std::chrono::milliseconds time) {
        const DirectoryOptions& options = context_.options;
        Report& report = examined_.report;
        const WorkloadRun run = record(injection);
        if (is_interrupted_) return;
        const std::vector<Call>& calls = run.recording.calls;
        const auto failure = static_cast<size_t>(
            std::ranges::find(calls, Call::Action::failure, &Call::action) - calls.begin());
        if (!run.has_injected || failure == calls.size()) {
            ++missed_;
            last_miss_ = run.recording.workload_end;
            return;
        }
        ++report.failing_runs;
        remark_on(run, run.ending, failure, false);
        if (run.restart) remark_on(run, *run.restart, failure, true);
        Examination examination{
            .recording = run.recording,
            .subject = subject_,
            .options = options.search,
            .scope = {.after = time_of(failure),
                      .certain_points = kPointsAfterAFailure,
                      .time_max = time,
                      .images_min = kSecondImagesMin,
                      .circumstance =
                          "after the " + call_in_cause(run.recording, failure, first_.recording),
                      .without_failure = &first_.recording},
            .jobs = options.jobs,
            .stage = "failing call " + std::to_string(report.failing_runs) + ", ",
            .annotate = [&](Violation& violation) {
                violation.where +=
                    ", after the " + text_of_call(run.recording, failure) + aftermath_of(injection);
                violation.since =
                    "the run has no violation without that failure, among the images tried";
            }};
        examination.options.fixes_max = examination.options.recovery_crashes_max = 0;
        Examined one = examine(context_, examination);
        Report& found = one.report;
        unfinished_ += one.has_completed_rounds ? 0 : 1;
        report.recoveries += found.recoveries;
        report.stopped = report.stopped || found.stopped;
        is_interrupted_ = one.is_interrupted;
    }

    Context& context_;
    const WorkloadRun& first_;
    Subject& subject_;
    Examined& examined_;
    bool is_interrupted_ = false;
    uint64_t unfinished_ = 0;
    uint64_t missed_ = 0;
    std::string last_miss_;  // how that run ended, if not well
};

}  // namespace

void fail_calls(Context& context, const WorkloadRun& first, Subject& subject, Examined& examined) {
    const auto restore = [&] {
        DirectoryImage(first.recording, first.recording.root)
            .install(final_state_of(first.recording));
        if (::syncfs(open_to_read(first.recording.root).get()) != 0)
            throw_system_error("cannot sync the tested directory");
    };
    try {
        FailingRuns(context, first, subject, examined).run();
    } catch (...) {
        restore();
        throw;
    }
    restore();
}

}  // namespace cinnabar::crash::directory
