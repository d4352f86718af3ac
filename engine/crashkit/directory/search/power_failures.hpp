// Restarts the workload from crash images, and searches each restart for a second power failure.
// The recovery then gets the output up to the first crash, followed by that of the restart.
#pragma once

#include "crashkit/directory/search/reruns.hpp"

namespace cinnabar::crash::directory {

// Throws Error and NotModelled.
void restart_after_power_failures(Reruns& reruns);

}  // namespace cinnabar::crash::directory
