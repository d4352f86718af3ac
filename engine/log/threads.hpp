// The executor in production: threads that wait for tasks, and one that watches the clock. There
// are as many as are busy at once, up to a hundred; and more, a few each time, while none of their
// tasks comes to an end: they may wait for what those do that have not begun. Idle ones end again.
#pragma once

#include <condition_variable>
#include <cstdint>
#include <deque>
#include <map>
#include <mutex>
#include <thread>

#include "os/thread.hpp"
#include "seam/executor.hpp"

namespace cinnabar::log {

class Threads final : public Executor {
  public:
    // Throws std::system_error unless it gets the clock's thread and one for tasks.
    Threads();
    // Runs what is due, waits for all that runs, and drops the rest.
    ~Threads() override;

    Clock::time_point now() const override { return Clock::now(); }
    void run_at(Clock::time_point when, std::function<void()> task) override;

  private:
    void watch_clock();
    void work();
    // All under the lock.
    void add(std::function<void()> task);
    void add_due();
    void add_thread();
    bool is_over() const { return is_closing_ && ready_.empty() && busy_ == 0; }

    std::mutex mutex_;
    std::condition_variable earlier_;  // than the clock's watcher waits for
    std::condition_variable more_;     // to do; or all is over
    std::multimap<Clock::time_point, std::function<void()>> later_;
    std::deque<std::function<void()>> ready_;
    os::ThreadSet threads_;
    size_t threads_max_ = 100;
    size_t busy_ = 0;
    uint64_t ended_ = 0;  // tasks
    bool is_closing_ = false;
    std::thread clock_;
};

}  // namespace cinnabar::log
