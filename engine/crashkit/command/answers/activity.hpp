// Tells from /proc whether a program is idle.
#pragma once

#include <sys/types.h>

#include <cstdint>

namespace cinnabar::crash::command {

// In ascending order. That of several threads is the greatest of theirs.
enum class Activity : uint8_t {
    awaits_input,  // Each thread reads, or waits for a child.
    sleeps,        // All threads slept at one moment, and one of them may be waiting for input.
    wakes,         // No thread was seen running, but one has run. It may have a short timer.
    works          // A thread runs, or none is in a call that can wait for input.
};

// Of the process and its descendants.
Activity activity_of(pid_t process);

}  // namespace cinnabar::crash::command
