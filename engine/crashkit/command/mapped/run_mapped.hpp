// cinnabar crash run --file: records the workload with the preloaded library, and then tests that
// recording with a command as the recovery.
#pragma once

#include "cinnabar/crash.hpp"
#include "cinnabar/result.hpp"
#include "crashkit/command/request.hpp"

namespace cinnabar::crash::command {

// Errors: not_found (the workload has not used the file), invalid_argument (the recovery command
// cannot be run, or two programs map the file at once), io.
Result<Report> test_file(const RunRequest& request);
// For --replay. Errors: those, and invalid_argument for a line of another build or workload.
Result<void> replay_file(const RunRequest& request);

}  // namespace cinnabar::crash::command
