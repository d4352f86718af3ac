// Decides whether to try something that saves time if it succeeds and wastes time if it fails.
// Each failure more than doubles the number of occasions that are skipped, and each success lowers
// it by one. So it is tried every time only while failures are rare.
#pragma once

#include <algorithm>
#include <cstdint>

namespace cinnabar::ipc {

class Backoff {
  public:
    bool should_try() {
        if (to_skip_ == 0) return true;
        --to_skip_;
        return false;
    }
    void record(bool has_succeeded) {
        if (!has_succeeded)
            to_skip_ = penalty_ = std::min(2 * penalty_ + 4, kPenaltyMax);
        else if (penalty_ > 0)
            --penalty_;
    }

  private:
    static constexpr uint32_t kPenaltyMax = 255;

    uint32_t penalty_ = 0, to_skip_ = 0;
};

}  // namespace cinnabar::ipc
