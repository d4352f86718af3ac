// Decides whether to try something that saves time if it succeeds and wastes time if it fails.
// Each failure more than doubles the number of occasions that are skipped, and each success lowers
// it by one. So it is tried every time only while failures are rare.
#pragma once

#include <algorithm>
#include <cstdint>

namespace cinnabar {

class Backoff {
  public:
    // Where a failure costs only what a few successes gain, a success lowers it by a quarter. Each
    // timer of a busy machine causes a failure, and that must not end the attempts.
    enum class Failure : uint8_t { costly, cheap };
    explicit Backoff(Failure failure = Failure::costly) : failure_(failure) {}

    bool should_try() {
        if (to_skip_ == 0) return true;
        --to_skip_;
        return false;
    }
    void record(bool has_succeeded) {
        if (!has_succeeded)
            to_skip_ = penalty_ = std::min(2 * penalty_ + 4, kPenaltyMax);
        else if (penalty_ > 0)
            penalty_ -= 1 + (failure_ == Failure::cheap ? penalty_ / 4 : 0);
    }

  private:
    static constexpr uint32_t kPenaltyMax = 255;

    Failure failure_;
    uint32_t penalty_ = 0, to_skip_ = 0;
};

}  // namespace cinnabar
