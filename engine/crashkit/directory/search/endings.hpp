// The ways in which a workload can end that are violations: a fault in any of its processes, and a
// restart that does not succeed. After a failed call it may stop with an error, or abort.
#pragma once

#include <chrono>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "crashkit/directory/record/workload.hpp"

namespace cinnabar::crash::directory {

// The causes of these violations lack the failure or crash that came before.

// `death` is as Death::text() gives it.
Violation fault_of_workload(const std::string& death);
std::vector<Violation> faults_of_run(const WorkloadRun& run);
std::vector<Violation> faults_of_restart(const Restart& restart);
// The run has a restart, which had that much time. Returns nothing if it has succeeded, or has only
// a fault. `usual` are the deaths of a restart that follows no failure.
std::optional<Violation> failure_of_restart(const WorkloadRun& run, const Subject& subject,
                                            std::chrono::milliseconds time_max,
                                            std::span<const Death> usual);

// The end of a standard error on one line, in quotes.
std::string quoted_words(std::string last_words);

}  // namespace cinnabar::crash::directory
