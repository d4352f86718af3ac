// Counts the commits whose owners do not wait (Transaction::commit_async). Any thread may call it.
#pragma once

#include <mutex>
#include <string>

#include "base/check.hpp"
#include "base/spinning_mutex.hpp"
#include "cinnabar/node.hpp"

namespace cinnabar::node {

class CommitLimit {
  public:
    // Counts a commit as in flight, until leave(). Errors: over_limit, failed (after close()).
    Result<void> enter() {
        const std::lock_guard lock(mutex_);
        if (is_closed_) return fail(Errc::failed, "the node is closing");
        if (in_flight_ == kCommitsInFlightMax)
            return fail(Errc::over_limit, std::to_string(kCommitsInFlightMax) +
                                              " commits are in flight: wait for one to complete");
        ++in_flight_;
        return {};
    }
    void leave() {
        const std::lock_guard lock(mutex_);
        CNB_CHECK(in_flight_ > 0);
        --in_flight_;
    }
    void close() {
        const std::lock_guard lock(mutex_);
        is_closed_ = true;
    }

  private:
    SpinningMutex mutex_;
    size_t in_flight_ = 0;
    bool is_closed_ = false;
};

}  // namespace cinnabar::node
