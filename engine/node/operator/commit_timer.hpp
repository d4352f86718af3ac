// Measures one commit for the metrics, from its request until its owner has the outcome.
//
// A commit without a disk or a network takes about a microsecond, which two readings of the clock
// would lengthen. Such commits are sampled.
#pragma once

#include "node/manager.hpp"

namespace cinnabar::node {

class CommitTimer {
  public:
    CommitTimer(const Manager& manager, const Tid& tid) {
        if (manager.commits_without_io()) weight_ = tid.sequence % kPeriod == 0 ? kPeriod : 0;
        if (weight_ != 0) began_ = manager.executor().now();
    }

    void stop(Manager& manager, const Tid& tid) const {
        if (weight_ != 0)
            manager.call_stats(tid).commits.add(manager.executor().now() - began_, weight_);
    }

  private:
    // It is a prime, so that it does not pick one kind out of a few that take turns.
    static constexpr uint64_t kPeriod = 17;

    uint64_t weight_ = 1;
    Time began_;
};

}  // namespace cinnabar::node
