// Times the syncs of a pool. Syncs do not overlap, and any thread may read the times meanwhile.
#pragma once

#include <atomic>
#include <chrono>

#include "wait/histogram.hpp"

namespace cinnabar::log {

class SyncTimer {
  public:
    void begin() { begun_.store(Clock::now(), std::memory_order_relaxed); }

    // Returns the time since begin().
    std::chrono::nanoseconds end() {
        const auto time = Clock::now() - begun_.load(std::memory_order_relaxed);
        begun_.store(kIdle, std::memory_order_relaxed);
        ended_.add(time);
        return time;
    }

    const DurationHistogram& ended() const { return ended_; }

    // A sync that hangs never reaches the histogram, so only this time shows it. The clock is read
    // first, so that a reader that is held up does not charge its delay to a sync that has ended.
    std::chrono::nanoseconds running() const {
        const Clock::time_point now = Clock::now();
        return now - std::min(begun_.load(), now);
    }

  private:
    using Clock = std::chrono::steady_clock;
    static constexpr Clock::time_point kIdle = Clock::time_point::max();

    std::atomic<Clock::time_point> begun_{kIdle};
    DurationHistogram ended_;
};

}  // namespace cinnabar::log
