// Keeps the JSON report of an earlier run from passing for that of a run which ends without one.
#pragma once

#include "crashkit/command/request.hpp"

namespace cinnabar::tool {

// Removes the file that --json names if it holds a crash report. It leaves alone the workload's
// file, a file that this process has inherited open (as /dev/stdout names one), and the report of
// the run that --replay repeats.
void remove_old_report(const crash::command::RunRequest& request);

}  // namespace cinnabar::tool
