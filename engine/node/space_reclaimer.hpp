// Has the participants of a node write checkpoints when its log is low on space.
//
// The log reports low space in the appending thread, which may hold the node's mutex or a lock of a
// participant. The report therefore only sets a flag. The checkpoints are written by a thread of
// the node, or by a writer that gets there first. Other writers can wait for them, so they cannot
// fill the log meanwhile. Any thread may call any method.
#pragma once

#include <atomic>
#include <functional>
#include <mutex>

#include "cinnabar/result.hpp"

namespace cinnabar::node {

class SpaceReclaimer {
  public:
    using Reclaim = std::function<Result<void>()>;

    // Waits for the previous function, if it is running. An empty function does nothing.
    void set(Reclaim reclaim) {
        std::lock_guard lock(mutex_);
        reclaim_ = std::move(reclaim);
    }

    // Returns true if the caller must see to it that run_if_due() is called.
    bool mark_due() { return !is_due_.exchange(true); }

    // Returns the result of the run that this call made or waited for. Reports that arrive during
    // the run are dropped, because a checkpoint may itself be refused for a full log. After the
    // result `pinned`, every call tries again.
    Result<void> run_if_due() {
        if (!is_due_ && !is_pinned_) return {};
        std::lock_guard lock(mutex_);
        if ((is_due_ || is_pinned_) && reclaim_) result_ = reclaim_();
        is_pinned_ = !result_ && result_.error().code == Errc::pinned;
        is_due_ = false;
        return result_;
    }

    // The same for a writer, which counts as waiting meanwhile.
    Result<void> await() {
        if (!is_due_ && !is_pinned_) return {};
        ++waiting_writers_;
        Result<void> done = run_if_due();
        --waiting_writers_;
        return done;
    }
    bool is_awaited() const { return waiting_writers_ != 0; }
    bool is_pinned() const { return is_pinned_; }

  private:
    std::atomic<uint32_t> waiting_writers_ = 0;
    std::atomic<bool> is_due_ = false;
    std::atomic<bool> is_pinned_ = false;
    std::mutex mutex_;
    Reclaim reclaim_;
    Result<void> result_;
};

}  // namespace cinnabar::node
