// Runs the pieces of a recovery on several cores.
#pragma once

#include <cstddef>
#include <functional>

namespace cinnabar::log {

// A ParallelFor (seam/world.hpp). The caller works too, and the other threads have ended at return.
// If the system refuses threads, the caller runs all pieces. If a piece throws, later ones may be
// left out, and the caller gets the exception.
void parallel_for(size_t count, const std::function<void(size_t)>& piece);

}  // namespace cinnabar::log
