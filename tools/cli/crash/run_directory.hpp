// cinnabar crash run --dir: the directory test of crashkit, with commands as workload and recovery.
// In a build without libseccomp, both functions return an error.
#pragma once

#include "cinnabar/crash.hpp"
#include "cinnabar/result.hpp"
#include "request.hpp"

namespace cinnabar::tool {

// Errors: those of crash::run_directory; invalid_argument also if the recovery command cannot be
// run.
Result<crash::Report> test_directory(const RunRequest& request);
// For --replay. Errors: those of crash::restore_directory.
Result<void> replay_directory(const RunRequest& request);

}  // namespace cinnabar::tool
