#include "wait/task_queue.hpp"

#include <algorithm>
#include <utility>

namespace cinnabar {

namespace {

// A task that has run for so long counts as blocked.
constexpr std::chrono::milliseconds kTaskPatience{1};

}  // namespace

void TaskQueue::run_at(Time when, Task task) {
    const std::lock_guard lock(mutex_);
    tasks_.emplace(when, std::move(task));
    schedule();
}

void TaskQueue::schedule() {
    if (tasks_.empty()) return;
    const Time due = tasks_.begin()->first;
    const Time when = running_ == 0 ? due : std::max(due, last_start_ + kTaskPatience);
    if (!scheduled_.empty() && *scheduled_.begin() <= when) return;
    executor_.run_at(when, [this, when] { serve(when); });
    scheduled_.insert(when);
}

void TaskQueue::serve(Time scheduled) {
    std::unique_lock lock(mutex_);
    scheduled_.erase(scheduled);
    Time time = now();
    if (running_ != 0 && time < last_start_ + kTaskPatience) return schedule();
    for (; !tasks_.empty() && tasks_.begin()->first <= time; time = now()) {
        Task task = std::move(tasks_.extract(tasks_.begin()).mapped());
        ++running_;
        last_start_ = time;
        schedule();
        lock.unlock();
        std::exchange(task, nullptr)();
        lock.lock();
        --running_;
    }
    schedule();
}

}  // namespace cinnabar
