// The time of one search. Certain images are tried however long they take, optional ones while the
// budget lasts, and the reduction of a failing image is charged to neither.
#pragma once

#include <algorithm>
#include <chrono>
#include <utility>

namespace cinnabar::crash {

class TimeBudget {
  public:
    using Clock = std::chrono::steady_clock;
    using Milliseconds = std::chrono::milliseconds;

    // Zero selects ten times as long as the certain images take, from 5 to 30 seconds.
    explicit TimeBudget(Milliseconds time_max) : time_max_(time_max) {}

    // Charges the time since the last charge.
    void charge(bool is_certain) {
        const Clock::time_point now = Clock::now();
        (is_certain ? certain_ : optional_) += now - std::exchange(charged_until_, now);
    }
    void charge_explanation(Clock::duration time) {
        explaining_ += time;
        charged_until_ += time;
    }

    Milliseconds time_max() const {
        if (time_max_.count() > 0) return time_max_;
        return std::clamp(rounded(10 * certain_), kShortestByDefault, kLongestByDefault);
    }
    Milliseconds used() const { return rounded(optional_); }
    Milliseconds left() const { return std::max(time_max() - used(), Milliseconds(0)); }
    // A search that has found a violation ends then, even among its certain images.
    bool is_overdrawn() const {
        return rounded(std::max(certain_ + optional_, explaining_ / 2)) >
               (time_max_.count() > 0 ? time_max_ : kLongestByDefault);
    }
    // The same, with all the time since the search began.
    bool has_passed() const {
        return rounded(Clock::now() - begin_) >
               (time_max_.count() > 0 ? time_max_ : kLongestByDefault);
    }
    double elapsed_seconds() const {
        return std::chrono::duration<double>(Clock::now() - begin_).count();
    }

  private:
    static constexpr Milliseconds kShortestByDefault{5'000}, kLongestByDefault{30'000};

    static Milliseconds rounded(Clock::duration time) {
        return std::chrono::duration_cast<Milliseconds>(time);
    }

    const Milliseconds time_max_;
    const Clock::time_point begin_ = Clock::now();
    Clock::time_point charged_until_ = begin_;
    Clock::duration certain_{0};
    Clock::duration optional_{0};
    Clock::duration explaining_{0};
};

}  // namespace cinnabar::crash
