#include "scheduler.hpp"

#include <memory>
#include <new>

#include "base/check.hpp"

namespace cinnabar::libraft {

Result<void> attempt(const std::function<Result<void>()>& work) {
    try {
        return work();
    } catch (const std::bad_alloc&) {
        return fail(Errc::no_memory, "out of memory");  // So short a text needs no allocation.
    }
}

struct Scheduler::Work {
    Scheduler& owner;
    std::function<Result<void>()> work;
    std::function<void(Result<void>)> done;
    Result<void> result = {};
    uv_work_t request = {};
};

// These calls of libuv cannot fail.
Scheduler::Scheduler(uv_loop_t& loop, std::function<void()> step)
    : loop_(loop), step_(std::move(step)) {
    uv_idle_init(&loop, &before_poll_);
    uv_check_init(&loop, &after_poll_);
    uv_timer_init(&loop, &timer_);
    before_poll_.data = after_poll_.data = timer_.data = this;
}

void Scheduler::step() noexcept {
    uv_idle_stop(&before_poll_);
    uv_check_stop(&after_poll_);
    step_();
}

void Scheduler::step_soon() {
    if (closed_) return;
    const auto run = [](auto* handle) { static_cast<Scheduler*>(handle->data)->step(); };
    uv_idle_start(&before_poll_, run);
    uv_check_start(&after_poll_, run);
}

void Scheduler::step_after(uint64_t milliseconds, std::function<void()> due) {
    due_ = std::move(due);
    const auto run = [](uv_timer_t* timer) noexcept {
        Scheduler& self = *static_cast<Scheduler*>(timer->data);
        self.due_();
        self.step();
    };
    uv_timer_start(&timer_, run, milliseconds, 0);
}

void Scheduler::run_beside(std::function<Result<void>()> work,
                           std::function<void(Result<void>)> done) {
    auto* const job = new Work{*this, std::move(work), std::move(done)};
    job->request.data = job;
    ++work_count_;
    const auto run = [](uv_work_t* request) noexcept {
        Work& running = *static_cast<Work*>(request->data);
        running.result = attempt(running.work);
    };
    const auto finish = [](uv_work_t* request, int) noexcept {
        const std::unique_ptr<Work> finished(static_cast<Work*>(request->data));
        --finished->owner.work_count_;
        finished->done(std::move(finished->result));
        finished->owner.step();
    };
    uv_queue_work(&loop_, &job->request, run, finish);
}

void Scheduler::close(std::function<void()> closed) {
    CNB_CHECK(!has_work() && !closed_);
    closed_ = std::move(closed);
    const auto count = [](uv_handle_t* handle) noexcept {
        Scheduler& self = *static_cast<Scheduler*>(handle->data);
        if (--self.open_handles_ != 0) return;
        const std::function<void()> last_call = std::move(self.closed_);
        last_call();
    };
    uv_close(reinterpret_cast<uv_handle_t*>(&before_poll_), count);
    uv_close(reinterpret_cast<uv_handle_t*>(&after_poll_), count);
    uv_close(reinterpret_cast<uv_handle_t*>(&timer_), count);
}

}  // namespace cinnabar::libraft
