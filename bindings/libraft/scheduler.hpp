// Runs a function in a libuv loop when it is asked to, and blocking work in other threads.
#pragma once

#include <memory>

#include "writer_thread.hpp"

namespace cinnabar::libraft {

// Returns what `work` returns, or no_memory if it throws std::bad_alloc.
Result<void> attempt(const std::function<Result<void>()>& work);

// Only the loop's thread may use it. Destroy it only after close() has called its function.
class Scheduler {
  public:
    using Task = std::function<Result<void>()>;
    using Done = std::function<void(Result<void>)>;

    // The writer has been started.
    Scheduler(uv_loop_t& loop, std::unique_ptr<WriterThread> writer, std::function<void()> step);
    Scheduler(const Scheduler&) = delete;
    Scheduler& operator=(const Scheduler&) = delete;

    // The step runs before the loop next waits, and not within this call. That needs no system
    // call.
    void step_soon();
    // Calls `due`, and then the step. It replaces an earlier such request.
    void step_after(uint64_t milliseconds, std::function<void()> due);

    // These run the task in libuv's thread pool, or in the writer, which must be idle. Then they
    // call `done` and the step in the loop's thread.
    void run_in_pool(Task task, Done done);
    void run_in_writer(Task task, Done done);
    bool is_writing() const { return writing_ != nullptr; }
    bool has_work() const { return pool_work_count_ != 0 || is_writing(); }

    // There must be no work. `closed` may destroy this object.
    void close(std::function<void()> closed);

  private:
    struct Work {
        Scheduler& owner;
        Task task;
        Done done;
        Result<void> result = {};
        uv_work_t request = {};
    };

    void step() noexcept;
    void finish(std::unique_ptr<Work> work) noexcept;

    uv_loop_t& loop_;
    const std::unique_ptr<WriterThread> writer_;
    const std::function<void()> step_;
    std::function<void()> due_, closed_;
    std::unique_ptr<Work> writing_;
    uv_idle_t before_poll_ = {};
    uv_check_t after_poll_ = {};
    uv_timer_t timer_ = {};
    uv_async_t written_ = {};
    unsigned pool_work_count_ = 0;
    unsigned open_handles_ = 4;
};

}  // namespace cinnabar::libraft
