#include "crashkit/directory/search/endings.hpp"

#include <algorithm>

#include "crashkit/directory/search/causes.hpp"
#include "crashkit/trace/paths.hpp"

namespace cinnabar::crash::directory {

namespace {

// `reason` tells two such violations apart.
Violation violation_in(const std::string& run, ViolationKind kind, const std::string& what,
                       const std::string& reason) {
    Violation violation;
    violation.kind = kind;
    violation.what = what;
    violation.where = run;
    violation.cause = message_in_cause(reason).append(kCauseSeparator) + "in " + run;
    return violation;
}

std::string with_words(const std::string& text, const std::string& last_words) {
    return last_words.empty() ? text : text + ": " + last_words;
}

Violation fault_in(const std::string& run, const std::string& death,
                   const std::string& last_words) {
    const std::string what = "a process of the workload died: " + death;
    return violation_in(run, ViolationKind::crashed, with_words(what, last_words), what);
}

std::vector<Violation> faults_in(const std::string& run, const Ending& ending,
                                 const std::string& last_words) {
    std::vector<Violation> all;
    for (const Death& death : ending.deaths)
        if (death.is_fault()) all.push_back(fault_in(run, death.text(), last_words));
    return all;
}

Violation failed_restart(const Restart& restart, const std::string& end) {
    const bool has_hung = restart.ending.kind == Ending::Kind::timed_out;
    return violation_in("the restart", has_hung ? ViolationKind::hung : ViolationKind::crashed,
                        with_words("the restart fails: " + end, restart.last_words),
                        with_words(end, restart.error));
}

}  // namespace

Violation fault_of_workload(const std::string& death) {
    return fault_in("the run", death, "");
}

std::vector<Violation> faults_of_run(const WorkloadRun& run) {
    return faults_in("the run", run.ending, run.last_words);
}

std::vector<Violation> faults_of_restart(const Restart& restart) {
    return faults_in("the restart", restart.ending, restart.last_words);
}

std::optional<Violation> failure_of_restart(const WorkloadRun& run, const Subject& subject,
                                            std::chrono::milliseconds time_max,
                                            std::span<const Death> usual) {
    const Restart& restart = run.restart.value();
    const Ending& ending = restart.ending;
    const bool ends_in_fault = std::ranges::any_of(
        ending.deaths, [&](const Death& one) { return one.is_fault() && ending.shows(one); });
    if (const std::string end = text_of_ending(ending, time_max); !end.empty() && !ends_in_fault)
        return failed_restart(restart, end);
    for (const Death& death : ending.deaths)
        if (!death.is_fault() && std::ranges::count(usual, death) == 0)
            return failed_restart(restart, "a process of the workload died: " + death.text());
    if (ends_in_fault) return std::nullopt;
    Report said;
    const Recording& recording = run.recording;
    const size_t printed_before = recording.calls[restart.call].printed;
    subject.complete(std::string_view(recording.output).substr(printed_before), said);
    if (said.clean()) return std::nullopt;
    const Violation& first = said.violations.front();
    return violation_in("the restart", first.kind, "the restart fails: " + first.what,
                        error_lines_in(first.what));
}

std::string quoted_words(std::string last_words) {
    std::ranges::replace(last_words, '\n', ' ');
    return in_quotes(last_words);
}

}  // namespace cinnabar::crash::directory
