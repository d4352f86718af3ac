// Runs many short tasks in few tasks of an executor, which would start a thread for each one that
// is due. A task may still block: the others then get another thread after a millisecond or two.
// Any thread may call it, under any mutex. It outlives the executor's tasks.
#pragma once

#include <chrono>
#include <cstddef>
#include <functional>
#include <map>
#include <mutex>
#include <set>

namespace cinnabar {

class TaskQueue {
  public:
    using Time = std::chrono::steady_clock::time_point;
    using Task = std::function<void()>;
    struct Executor {
        std::function<Time()> now;
        std::function<void(Time when, Task task)> run_at;
    };

    explicit TaskQueue(Executor executor) : executor_(std::move(executor)) {}

    Time now() const { return executor_.now(); }
    void run_at(Time when, Task task);

  private:
    void serve(Time scheduled);
    void schedule();  // The caller holds the mutex.

    const Executor executor_;
    std::mutex mutex_;
    std::multimap<Time, Task> tasks_;
    std::set<Time> scheduled_;  // The executor will call serve() at these times.
    size_t running_ = 0;
    Time last_start_;  // Of any task.
};

}  // namespace cinnabar
