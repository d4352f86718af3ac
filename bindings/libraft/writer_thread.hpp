// A thread that runs one function at a time for a libuv loop.
//
// libuv's own pool would hand each append to another of its threads, whose caches are cold, and
// would delay it by the program's other work.
#pragma once

#include <semaphore.h>
#include <uv.h>

#include <atomic>
#include <functional>
#include <thread>

#include "cinnabar/result.hpp"

namespace cinnabar::libraft {

// Only the loop's thread may use it.
class WriterThread {
  public:
    WriterThread() { ::sem_init(&requested_, 0, 0); }
    WriterThread(const WriterThread&) = delete;
    WriterThread& operator=(const WriterThread&) = delete;
    ~WriterThread() { stop(); }

    // Errors: no_resource, no_memory.
    Result<void> start();
    // Runs `work`, and then signals `done`. The previous work must have finished.
    void run(std::function<void()> work, uv_async_t& done);
    // Once this is true, the caller sees all that the work has written.
    bool has_finished() const { return has_finished_.load(std::memory_order_acquire); }
    void stop();

  private:
    void serve();

    sem_t requested_ = {};  // Unlike std::binary_semaphore, it does not spin before it waits.
    std::function<void()> work_;
    uv_async_t* done_ = nullptr;  // It is null if the thread is to end.
    std::atomic<bool> has_finished_{true};
    std::thread thread_;
};

}  // namespace cinnabar::libraft
