// Runs the workload again with one failing call at a time, and searches the crash points after it.
#pragma once

#include "crashkit/directory/record/workload.hpp"
#include "crashkit/directory/search/examination.hpp"

namespace cinnabar::crash::directory {

// `examined` is the clean result of the first run, and gets the counts. The directory is left as
// the first run left it. Throws Error.
void fail_calls(Context& context, const WorkloadRun& first, Subject& subject, Examined& examined);

}  // namespace cinnabar::crash::directory
