// Decides whether another thread should help with the Dispatcher's tasks. While tasks are quick, a
// few threads are faster than many, which would only compete for cores and mutexes. A task that
// blocks or is slow makes every thread welcome. The Dispatcher's mutex guards it.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <utility>

namespace cinnabar::ipc {

class Runners {
  public:
    // A thread that runs tasks keeps this. It is 0 if the thread does not count.
    using Ticket = uint64_t;

    explicit Runners(unsigned enough) : enough_(enough) {}

    bool are_enough() const { return count_ >= enough_ && score_ > kScoreMax / 2; }
    void enter(Ticket& ticket) {
        if (std::exchange(ticket, epoch_) != epoch_) ++count_;
    }
    void leave(Ticket& ticket) {
        if (std::exchange(ticket, 0) == epoch_) --count_;
    }
    void on_task_end(std::chrono::nanoseconds took) {
        has_advanced_ = true;
        score_ = std::clamp(score_ + (took < kQuick ? 1 : -kSlowPenalty), 0, kScoreMax);
    }
    // If no task has ended since the last call, the threads that run one count no longer.
    void check_progress() {
        if (std::exchange(has_advanced_, false) || count_ == 0) return;
        ++epoch_;
        count_ = 0;
        score_ = 0;
    }

  private:
    static constexpr std::chrono::microseconds kQuick{60};
    static constexpr int kScoreMax = 64, kSlowPenalty = 4;

    const unsigned enough_;
    unsigned count_ = 0;
    Ticket epoch_ = 1;
    int score_ = 0;
    bool has_advanced_ = false;
};

// Limits how many tasks other than handlers run at once. During a checkpoint every outcome waits
// for the same mutex, and each would take a thread. But a blocked one may need a later one, so the
// limit rises slowly for as long as it is reached.
class ActionLimit {
  public:
    using Time = std::chrono::steady_clock::time_point;

    size_t running() const { return running_; }
    bool admits(Time now) const { return running_ < kAtOnce || now - last_beyond_ >= kInterval; }
    void enter(Time now) {
        if (running_++ >= kAtOnce) last_beyond_ = now;
    }
    void leave() {
        if (--running_ >= kAtOnce) last_beyond_ = {};  // Another may take its place.
    }

  private:
    static constexpr size_t kAtOnce = 32;
    static constexpr std::chrono::milliseconds kInterval{5};

    size_t running_ = 0;
    Time last_beyond_ = {};
};

}  // namespace cinnabar::ipc
