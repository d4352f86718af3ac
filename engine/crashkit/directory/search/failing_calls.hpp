// Runs the workload again with one failing call at a time, and searches the crash points after it.
#pragma once

#include "crashkit/directory/search/reruns.hpp"

namespace cinnabar::crash::directory {

// Throws Error and NotModelled.
void fail_calls(Reruns& reruns);

}  // namespace cinnabar::crash::directory
