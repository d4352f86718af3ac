#include "crashkit/directory/search/failing_calls.hpp"

#include <algorithm>
#include <random>
#include <tuple>

#include "crashkit/directory/model/call_text.hpp"
#include "crashkit/directory/model/similar_names.hpp"
#include "crashkit/directory/search/causes.hpp"
#include "crashkit/directory/search/endings.hpp"
#include "crashkit/explain/violation.hpp"
#include "crashkit/search/turns.hpp"
#include "crashkit/trace/failures.hpp"

namespace cinnabar::crash::directory {

namespace {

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
    explicit FailingRuns(Reruns& reruns) : reruns_(reruns), context_(reruns.context()) {}

    void run() {
        const std::vector<Injection> all = injections_for(reruns_.first(), context_.options);
        const auto runs = std::min<uint64_t>(all.size(), context_.options.failing_calls.runs_max);
        Report& report = reruns_.examined().report;
        if (all.empty())
            context_.remark("the workload makes no call of the kinds that were to fail");
        const bool restarts = std::ranges::any_of(all, &Injection::restarts);
        if (restarts || reruns_.examined().repaired_count > 0)
            context_.remark(text_of(Limit::later_failures));
        if (restarts) reruns_.require_second_run();
        for (size_t at = 0; at < runs && reruns_.goes_on(); ++at) run_with(all[at], runs);
        report.rounds +=
            text_of_stage("failing calls", report.failing_runs, all.size(), unfinished_) +
            (runs < all.size() ? " (see --fail-runs)" : "");
        if (reruns_.is_interrupted() || report.failing_runs + missed_ < runs) report.stopped = true;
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
    void run_with(const Injection& injection, uint64_t runs) {
        const WorkloadRun run = reruns_.record(injection);
        if (reruns_.is_interrupted()) return;
        const Recording& recording = run.recording;
        const std::vector<Call>& calls = recording.calls;
        const auto failure = static_cast<size_t>(
            std::ranges::find(calls, Call::Action::failure, &Call::action) - calls.begin());
        if (!run.has_injected || failure == calls.size()) {
            ++missed_;
            last_miss_ = recording.workload_end;
            return;
        }
        const uint64_t number = ++reruns_.examined().report.failing_runs;
        Examination examination = reruns_.examination_of(run, failure, runs);
        examination.scope.circumstance =
            "after the " + call_in_cause(recording, failure, reruns_.first().recording);
        examination.stage = "failing call " + std::to_string(number) + ", ";
        examination.annotate = [&](Violation& violation) {
            violation.where +=
                ", after the " + text_of_call(recording, failure) + aftermath_of(injection);
            violation.since =
                "the run has no violation without that failure, among the images tried";
        };
        unfinished_ += reruns_.search(examination) ? 0 : 1;
        const std::string after = "a " + calls[failure].function;
        const std::string example = "the " + text_of_call(recording, failure);
        const std::vector<Violation> faults = faults_of_run(run);
        for (const Violation& fault : faults) reruns_.add_ending(examination, {fault});
        if (faults.empty()) reruns_.remark_on(run.ending, run.last_words, after, example);
        if (!run.restart) return;
        for (const Violation& fault : faults_of_restart(*run.restart))
            reruns_.add_ending(examination, with_directory_at_restart(run, fault).first);
        if (const auto failed = reruns_.failure_of_restart(run))
            reruns_.unless_stopped([&] { add_failed_restart(run, examination, *failed); });
        else if (run.restart->ending.deaths.empty())
            reruns_.remark_on_restart(run, after, example);
    }

    // The violation's image is the directory as the restart found it, which is returned too.
    std::pair<Explanation, DirectoryState> with_directory_at_restart(
        const WorkloadRun& run, const Violation& violation) const {
        const Recording& recording = run.recording;
        const size_t restart = run.restart.value().call;
        const Timeline timeline(recording, context_.options.model);
        Explanation found{violation};
        DirectoryState state(recording);
        if (const std::vector<Time>& points = timeline.crash_points(); !points.empty()) {
            const size_t index =
                std::min(timeline.points_until(time_of(restart)), points.size() - 1);
            CrashPoint point(timeline, points[index]);
            point.lose([&](uint32_t change) { return recording.changes[change].call > restart; });
            found.violation.replay =
                token_of(point, index, checksum_of(recording, context_.options.model));
            state = point.state();
        }
        found.write_image = image_writer(recording, state);
        return {std::move(found), std::move(state)};
    }

    // A program need not start on a directory that its recovery may refuse.
    void add_failed_restart(const WorkloadRun& run, const Examination& examination,
                            const Violation& violation) {
        auto [found, state] = with_directory_at_restart(run, violation);
        if (run.recording.calls[run.restart.value().call].printed == 0) {
            Recoveries recoveries(context_, run.recording, reruns_.subject(), 1);
            if (recoveries.has_refused(state, "") && recoveries.may_refuse())
                return context_.remark(
                    "a restart fails on a directory that the recovery refuses, which is accepted "
                    "before the first output",
                    examination.scope.circumstance);
        }
        reruns_.add_ending(examination, std::move(found));
    }

    Reruns& reruns_;
    Context& context_;
    uint64_t unfinished_ = 0;
    uint64_t missed_ = 0;
    std::string last_miss_;  // how that run ended, if not well
};

}  // namespace

void fail_calls(Reruns& reruns) {
    FailingRuns(reruns).run();
}

}  // namespace cinnabar::crash::directory
