// The time limit of a recovery. The reduction of a hang tries many images that hang, so it hurries:
// its limit comes from the recoveries that have ended by themselves.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>

#include "cinnabar/crash.hpp"

namespace cinnabar::crash {

// Each hung image takes all the time that a recovery may have.
inline constexpr uint64_t kHungImagesMax = 3;

class RecoveryTime {
  public:
    using Milliseconds = std::chrono::milliseconds;

    // The options outlive it.
    explicit RecoveryTime(const Options& options) : options_(options) {}

    void note_end(std::chrono::steady_clock::duration took) {
        longest_ = std::max(longest_, std::chrono::ceil<Milliseconds>(took));
    }
    // A hang is reduced only if some recovery has ended.
    bool allows_reduction(ViolationKind kind) const {
        return kind != ViolationKind::hung || longest_.count() > 0;
    }
    void hurry(bool is_so) { hurries_ = is_so; }

    Milliseconds limit() const {
        if (!hurries_) return options_.recovery_time_max;
        return std::min(std::max(kMargin * longest_, kShortest), options_.recovery_time_max);
    }
    // Whether a reduction in which so many recoveries have hung must end.
    bool are_enough_hangs(uint64_t hangs) const {
        const auto affordable = static_cast<uint64_t>(kHurriedHangsTime / limit());
        return hangs >= (hurries_ ? std::clamp(affordable, kHungImagesMax, kHurriedHangsMax)
                                  : kHungImagesMax);
    }

  private:
    static constexpr int kMargin = 5;
    static constexpr Milliseconds kShortest{200}, kHurriedHangsTime{30'000};
    static constexpr uint64_t kHurriedHangsMax = 50;

    const Options& options_;
    Milliseconds longest_{0};
    bool hurries_ = false;
};

}  // namespace cinnabar::crash
