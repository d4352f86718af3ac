// gRPC ends the process, or hangs, if it gets no thread or descriptor while it starts.
#pragma once

#include "cinnabar/result.hpp"

namespace cinnabar::ipc {

// Takes as many threads and descriptors as a serving node needs at first, and gives them back.
// Errors: no_resource, no_memory.
Result<void> check_headroom();

}  // namespace cinnabar::ipc
