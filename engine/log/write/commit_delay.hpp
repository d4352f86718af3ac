// Decides whether a sync is put off for a moment, so that more forces can share it.
//
// That pays while those who were served come back at once. If they pause, the delays are in vain,
// and ever more of them are left out. One thread at a time.
#pragma once

#include <algorithm>
#include <chrono>

namespace cinnabar::log {

class CommitDelay {
  public:
    void note_sync(std::chrono::nanoseconds duration) {
        limit_ = std::min(duration / 2, kLimitMax);
    }

    // `wait` gets the longest delay, and returns whether the expected forces have come.
    template <class Wait>
    void consider(const Wait& wait) {
        if (to_leave_out_ > 0) return void(--to_leave_out_);
        if (wait(limit_))
            penalty_ = penalty_ * 7 / 8;  // They may have come by chance.
        else
            to_leave_out_ = penalty_ = std::min(2 * penalty_ + 1, kPenaltyMax);
    }

  private:
    static constexpr std::chrono::nanoseconds kLimitMax = std::chrono::microseconds(100);
    static constexpr int kPenaltyMax = 63;

    std::chrono::nanoseconds limit_ = kLimitMax;
    int penalty_ = 0;
    int to_leave_out_ = 0;
};

}  // namespace cinnabar::log
