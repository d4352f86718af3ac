// Measures how long this process was suspended, as by Ctrl-Z or a paused container. The processes
// under test were probably suspended too, so their time limits must not count that time.
#pragma once

#include <chrono>
#include <utility>

namespace cinnabar::crash {

class Suspensions {
  public:
    using Clock = std::chrono::steady_clock;

    // Returns the steady clock's time, less the suspensions since this object was made. The owner
    // calls it ten times a second or more, so that a longer gap shows a suspension. A little of
    // each gap counts, so that a limit also ends on an overloaded machine.
    Clock::time_point now() {
        constexpr std::chrono::milliseconds kGapMax(200), kCounted(25);
        const Clock::time_point present = Clock::now();
        if (const auto gap = present - std::exchange(last_, present); gap > kGapMax)
            total_ += gap - kCounted;
        return present - total_;
    }

  private:
    Clock::time_point last_ = Clock::now();
    Clock::duration total_{0};
};

}  // namespace cinnabar::crash
