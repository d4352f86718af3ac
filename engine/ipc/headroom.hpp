// gRPC ends the process, or hangs, if it gets no thread or descriptor while it starts.
#pragma once

#include "cinnabar/result.hpp"

namespace cinnabar::ipc {

// Takes as many threads and descriptors as a serving node needs at first, and gives them back.
// Errors: no_resource, no_memory.
Result<void> check_headroom();
// The same for so many descriptors alone. `doing` is for the message, such as "start UCX".
Result<void> check_descriptors(size_t count, const char* doing);

}  // namespace cinnabar::ipc
