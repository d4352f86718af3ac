// The *overrun* is the time for which a handler goes on after its caller has given up.
//
// Handlers that queue for a mutex cannot stop, so under overload each has a longer overrun than the
// one before it. A pause or a slow service lengthens it too. So this class counts only the growth
// that the handlers' usual work explains.
//
// This class has no thread and reads no clock. The caller guards it.
#pragma once

#include <algorithm>
#include <chrono>

namespace cinnabar::node {

class Overrun {
  public:
    using Time = std::chrono::steady_clock::time_point;
    using Duration = std::chrono::duration<double>;

    // A handler has returned. Of the time since the previous return, at most `work_max` counts as
    // its work.
    void add(Time given_up, Time now, Duration work_max) {
        // A handler that later ones have overtaken has waited for something other than a queue.
        if (given_up < given_up_) return;
        const Duration work = std::min<Duration>(now - returned_, work_max);
        const Duration interval = given_up - given_up_;
        growth_ = std::max(growth_ + work - interval, Duration::zero());
        given_up_ = given_up;
        returned_ = now;
    }
    Duration growth() const { return growth_; }

  private:
    Duration growth_{};
    Time given_up_, returned_;  // Those of the last handler that has counted.
};

}  // namespace cinnabar::node
