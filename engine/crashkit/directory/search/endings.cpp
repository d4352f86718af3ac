#include "crashkit/directory/search/endings.hpp"

#include <algorithm>

#include "crashkit/directory/paths.hpp"
#include "crashkit/directory/search/causes.hpp"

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

// A program names its error last.
std::string last_line_of(const std::string& text) {
    return text.substr(text.rfind('\n') + 1);
}

Violation fault_in(const std::string& run, const std::string& death,
                   const std::string& last_words) {
    const std::string what = "a process of the workload died: " + death;
    return violation_in(run, ViolationKind::crashed, with_words(what, last_words), what);
}

}  // namespace

Violation fault_of_workload(const std::string& death, const std::string& last_words) {
    return fault_in("the run", death, last_words);
}

std::optional<Violation> failure_of_restart(const WorkloadRun& run, const Subject& subject,
                                            std::chrono::milliseconds time_max) {
    const auto& [call, ending, last_words] = run.restart.value();
    if (ending.death.is_fault()) return fault_in("the restart", ending.death.text(), last_words);
    if (const std::string end = text_of_ending(ending, time_max); !end.empty())
        return violation_in(
            "the restart",
            ending.kind == Ending::Kind::timed_out ? ViolationKind::hung : ViolationKind::crashed,
            with_words("the restart fails: " + end, last_words),
            with_words(end, last_line_of(last_words)));
    Report said;
    const Recording& recording = run.recording;
    subject.complete(std::string_view(recording.output).substr(recording.calls[call].printed),
                     said);
    if (said.clean()) return std::nullopt;
    const Violation& first = said.violations.front();
    return violation_in("the restart", first.kind, "the restart fails: " + first.what,
                        last_line_of(first.what.substr(0, first.what.find_last_not_of('\n') + 1)));
}

std::string quoted_words(std::string last_words) {
    std::ranges::replace(last_words, '\n', ' ');
    return in_quotes(last_words);
}

}  // namespace cinnabar::crash::directory
