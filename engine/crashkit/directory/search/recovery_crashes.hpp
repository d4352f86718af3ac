// Crashes during recovery. The recovery of an image is recorded like a workload, and the images of
// that recording must pass against the output that the first crash had.
#pragma once

#include "crashkit/directory/search/examination.hpp"

namespace cinnabar::crash::directory {

// `examined` is the clean result of the workload's recording, and gets what is found. Throws
// Error.
void crash_recoveries(Context& context, const Recording& recording, Subject& subject,
                      Examined& examined);

}  // namespace cinnabar::crash::directory
