// cinnabar crash run --dir: the directory test of crashkit, with commands as workload and recovery.
// In a build without libseccomp, both functions return an error.
#pragma once

#include "cinnabar/crash.hpp"
#include "cinnabar/result.hpp"
#include "crashkit/command/request.hpp"

namespace cinnabar::crash::command {

// Errors: those of run_directory; invalid_argument also if the recovery command cannot be
// run.
Result<Report> test_directory(const RunRequest& request);
// For --replay. Errors: those of restore_directory.
Result<void> replay_directory(const RunRequest& request);

}  // namespace cinnabar::crash::command
