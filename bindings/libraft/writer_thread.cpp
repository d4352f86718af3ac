#include "writer_thread.hpp"

#include "base/check.hpp"
#include "os/thread.hpp"

namespace cinnabar::libraft {

Result<void> WriterThread::start() {
    return os::start_thread([this] { serve(); }).map([this](std::thread thread) {
        thread_ = std::move(thread);
    });
}

void WriterThread::run(std::function<void()> work, uv_async_t& done) {
    CNB_CHECK(thread_.joinable() && has_finished());
    work_ = std::move(work);
    done_ = &done;
    has_finished_.store(false, std::memory_order_relaxed);
    ::sem_post(&requested_);
}

void WriterThread::stop() {
    if (!thread_.joinable()) return;
    CNB_CHECK(has_finished());
    done_ = nullptr;
    ::sem_post(&requested_);
    thread_.join();
}

void WriterThread::serve() {
    for (;;) {
        if (::sem_wait(&requested_) != 0) continue;
        uv_async_t* const done = done_;
        if (done == nullptr) return;
        work_();
        has_finished_.store(true, std::memory_order_release);
        uv_async_send(done);
    }
}

}  // namespace cinnabar::libraft
