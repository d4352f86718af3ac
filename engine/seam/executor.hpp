// Time, and threads that are not the program's. In production log/threads.hpp; in the simulation a
// queue, so that a run is the same each time.
#pragma once

#include <chrono>
#include <functional>
#include <utility>

namespace cinnabar {

class Executor {
  public:
    using Clock = std::chrono::steady_clock;

    Executor() = default;
    Executor(const Executor&) = delete;
    Executor& operator=(const Executor&) = delete;
    virtual ~Executor() = default;

    virtual Clock::time_point now() const = 0;
    // Runs the task then, or a little later. It may block, and holds up no other. Any thread, also
    // one that holds locks which the task takes.
    virtual void run_at(Clock::time_point when, std::function<void()> task) = 0;
    void run_soon(std::function<void()> task) { run_at(now(), std::move(task)); }
};

}  // namespace cinnabar
