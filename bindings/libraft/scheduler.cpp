#include "scheduler.hpp"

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

// These calls of libuv cannot fail: on Linux, a loop has the descriptor for uv_async_t from the
// start.
Scheduler::Scheduler(uv_loop_t& loop, std::unique_ptr<WriterThread> writer,
                     std::function<void()> step)
    : loop_(loop), writer_(std::move(writer)), step_(std::move(step)) {
    uv_idle_init(&loop, &before_poll_);
    uv_check_init(&loop, &after_poll_);
    uv_timer_init(&loop, &timer_);
    uv_async_init(&loop, &written_, [](uv_async_t* handle) {
        Scheduler& self = *static_cast<Scheduler*>(handle->data);
        if (self.is_writing() && self.writer_->has_finished())
            self.finish(std::move(self.writing_));
    });
    before_poll_.data = after_poll_.data = timer_.data = written_.data = this;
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

void Scheduler::run_in_pool(Task task, Done done) {
    auto* const work = new Work{*this, std::move(task), std::move(done)};
    work->request.data = work;
    ++pool_work_count_;
    const auto run = [](uv_work_t* request) noexcept {
        Work& running = *static_cast<Work*>(request->data);
        running.result = attempt(running.task);
    };
    uv_queue_work(&loop_, &work->request, run, [](uv_work_t* request, int) {
        std::unique_ptr<Work> finished(static_cast<Work*>(request->data));
        Scheduler& self = finished->owner;
        --self.pool_work_count_;
        self.finish(std::move(finished));
    });
}

void Scheduler::run_in_writer(Task task, Done done) {
    CNB_CHECK(!is_writing());
    writing_ = std::make_unique<Work>(Work{*this, std::move(task), std::move(done)});
    writer_->run([work = writing_.get()] { work->result = attempt(work->task); }, written_);
}

void Scheduler::finish(std::unique_ptr<Work> work) noexcept {
    work->done(std::move(work->result));
    step();
}

void Scheduler::close(std::function<void()> closed) {
    CNB_CHECK(!has_work() && !closed_);
    writer_->stop();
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
    uv_close(reinterpret_cast<uv_handle_t*>(&written_), count);
}

}  // namespace cinnabar::libraft
