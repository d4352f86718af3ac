// Lets a binding end the waits of a thread for a lock or for log space, as Python does at Ctrl-C.
#pragma once

#include <chrono>

#include "cinnabar/result.hpp"

namespace cinnabar {

// A waiting thread calls this every kInterruptionInterval if it is set, and holds no mutex then.
using InterruptionHook = bool (*)();
extern constinit thread_local InterruptionHook is_interrupted;
inline constexpr std::chrono::milliseconds kInterruptionInterval{50};

inline tl::unexpected<Error> interrupted() {
    return fail(Errc::cancelled, "the wait was interrupted");
}

}  // namespace cinnabar
