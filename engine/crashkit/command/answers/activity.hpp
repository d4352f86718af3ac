// Tells from /proc whether a program is idle.
#pragma once

#include <sys/types.h>

#include <cstdint>

namespace cinnabar::crash::command {

// In ascending order. That of several threads is the greatest of theirs.
enum class Activity : uint8_t {
    awaits_input,  // Each thread reads, or waits for a child.
    sleeps,        // All threads slept at one moment.
    wakes,         // No thread was seen running, but one has run. It may have a short timer.
    works          // A thread runs, or the program has not come back to its input.
};

// It watches a process and its descendants.
class ActivityWatch {
  public:
    // `input` is the inode of the pipe from which they read.
    ActivityWatch(pid_t process, ino_t input) : process_(process), input_(input) {}

    Activity now();
    // Whether no thread waits for input, although one has done so before.
    bool is_away_from_input() const;

  private:
    const pid_t process_;
    const ino_t input_;
    // A program that polls is never seen waiting for its input, and may be idle in any sleep.
    bool has_waited_for_input_ = false;
};

}  // namespace cinnabar::crash::command
