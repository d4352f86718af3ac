// One directory test from start to end: record the workload and search it, then crash its
// recoveries, then make its calls fail, then restart it from crash images. Each stage runs only if
// the earlier ones are clean.
#pragma once

#include "crashkit/directory/context.hpp"
#include "crashkit/directory/subject.hpp"

namespace cinnabar::crash::directory {

// Throws Error.
Report run_here(Context& context, Subject& subject);

}  // namespace cinnabar::crash::directory
