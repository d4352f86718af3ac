// Runs a function in a libuv loop when it is asked to, and blocking work in libuv's thread pool.
#pragma once

#include <uv.h>

#include <functional>

#include "cinnabar/result.hpp"

namespace cinnabar::libraft {

// Returns what `work` returns, or no_memory if it throws std::bad_alloc.
Result<void> attempt(const std::function<Result<void>()>& work);

// Only the loop's thread may use it. Destroy it only after close() has called its function.
class Scheduler {
  public:
    Scheduler(uv_loop_t& loop, std::function<void()> step);
    Scheduler(const Scheduler&) = delete;
    Scheduler& operator=(const Scheduler&) = delete;

    // The step runs before the loop next waits, and not within this call. That needs no system
    // call.
    void step_soon();
    // Calls `due`, and then the step. It replaces an earlier such request.
    void step_after(uint64_t milliseconds, std::function<void()> due);

    // Runs `work` in another thread. Then it calls `done` and the step in the loop's thread.
    void run_beside(std::function<Result<void>()> work, std::function<void(Result<void>)> done);
    bool has_work() const { return work_count_ != 0; }

    // There must be no work. `closed` may destroy this object.
    void close(std::function<void()> closed);

  private:
    struct Work;
    void step() noexcept;

    uv_loop_t& loop_;
    const std::function<void()> step_;
    std::function<void()> due_, closed_;
    uv_idle_t before_poll_ = {};
    uv_check_t after_poll_ = {};
    uv_timer_t timer_ = {};
    unsigned work_count_ = 0;
    unsigned open_handles_ = 3;
};

}  // namespace cinnabar::libraft
