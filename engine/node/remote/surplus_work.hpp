// Tells an overloaded queue from a stuck one, while no transaction finishes in either.
//
// After a pause, an overloaded queue can be too long at once. Each transaction then reaches the
// front too late, and is a miss (backlog.hpp), just as it is behind a transaction in doubt. The
// difference is that the misses of an overload bring more work than the time in which they arrive.
//
// These classes have no thread and read no clock. The caller guards them.
#pragma once

#include <chrono>
#include <cstdint>

namespace cinnabar::node {

// A lower bound of the capacity: the rate at which transactions finish while one is in the node.
class ShownCapacity {
  public:
    using Time = std::chrono::steady_clock::time_point;
    using Duration = std::chrono::duration<double>;

    // So many transactions have finished during the stay of one, which is among them.
    void add(uint64_t finished, Duration stay, Time now, Duration half_life);
    // It is 0 until a transaction has finished.
    Duration time_per_transaction() const { return finished_ > 0 ? stays_ / finished_ : stays_; }

  private:
    double finished_ = 0;
    Duration stays_{};
    Time halved_at_;
};

// The work by which a series of misses is ahead of the node.
class SurplusWork {
  public:
    using Time = ShownCapacity::Time;
    using Duration = ShownCapacity::Duration;

    // Adds the work of a miss, and removes the time since the previous one was given up.
    void add(Duration work, Time given_up);
    Duration amount() const { return amount_; }

  private:
    Duration amount_{};
    Time latest_;
};

}  // namespace cinnabar::node
