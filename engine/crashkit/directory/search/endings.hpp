// The ways in which a workload can end that are violations: a fault in any of its processes, and a
// restart that does not succeed. After a failed call it may stop with an error, or abort.
#pragma once

#include <chrono>
#include <optional>
#include <string>

#include "crashkit/directory/record/workload.hpp"

namespace cinnabar::crash::directory {

// The causes of these violations lack the failure or crash that came before.

// `death` is as Death::text() gives it.
Violation fault_of_workload(const std::string& death, const std::string& last_words = "");
// The run has a restart, which had that much time. Returns nothing if it has succeeded.
std::optional<Violation> failure_of_restart(const WorkloadRun& run, const Subject& subject,
                                            std::chrono::milliseconds time_max);

// The end of a standard error on one line, in quotes.
std::string quoted_words(std::string last_words);

}  // namespace cinnabar::crash::directory
