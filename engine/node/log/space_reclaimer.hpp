// Has the participants of a node write checkpoints when its log is low on space.
//
// The log reports low space in the appending thread, which may hold the node's mutex or a lock of a
// participant. The report therefore only sets a flag. The checkpoints are written by a thread of
// the node, or by a writer that gets there first. Other writers can wait for them, so they cannot
// fill the log meanwhile, or can go on at a limited rate. Any thread may call any method.
#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <functional>
#include <mutex>
#include <optional>

#include "node/log/node_log.hpp"

namespace cinnabar::node {

class SpaceReclaimer {
  public:
    using Reclaim = std::function<Result<void>()>;

    // Waits for the previous function, if it is running. An empty function does nothing. The log
    // must stay open until the next call. `has_slack` says that it reports low space early enough
    // for writers to go on during a run.
    void set(Reclaim reclaim, const Log* log = nullptr, bool has_slack = false);

    // Returns true if the caller must see to it that run_if_due() is called.
    bool mark_due(const LowSpace& report) {
        if (report.segments_free < kSegmentsOfNearlyFull) is_nearly_full_ = true;
        return !is_due_.exchange(true);
    }

    // Returns the result of the run that this call made or waited for. Reports that arrive during
    // the run are dropped, because a checkpoint may itself be refused for a full log. After the
    // result `pinned`, every call tries again.
    Result<void> run_if_due();

    // These implement Service::await_space. The writer counts as waiting meanwhile.
    Result<void> await() { return is_due_ || is_pinned_ ? await_run() : Result<void>(); }
    Result<void> await(uint64_t bytes, const NodeLog& log) {
        const bool may_go_on = !is_due_ || (!is_pinned_ && has_slack_ && pace(bytes, log));
        return may_go_on && !is_pinned_ ? Result<void>() : await_run();
    }

    bool would_wait() const { return is_due_ || is_pinned_; }
    bool is_awaited() const { return waiting_writers_ != 0; }
    bool is_pinned() const { return is_pinned_; }
    bool is_nearly_full() const { return is_nearly_full_; }

  private:
    static constexpr uint32_t kSegmentsOfNearlyFull = 4;

    // What writers may append beside one run.
    struct Budget {
        std::chrono::steady_clock::time_point since;
        Lsn from;
        uint64_t bytes;
    };

    Result<void> await_run();
    bool pace(uint64_t bytes, const NodeLog& log);
    void measure_space();

    std::atomic<uint32_t> waiting_writers_ = 0;
    std::atomic<bool> is_due_ = false, is_pinned_ = false, is_running_ = false;
    std::atomic<bool> is_nearly_full_ = false, has_slack_ = false;
    std::atomic<bool> was_short_ = false;  // This is about the last run.
    std::mutex mutex_;  // It is held during a run, and guards the next three members.
    Reclaim reclaim_;
    const Log* log_ = nullptr;
    Result<void> result_;
    std::mutex budget_mutex_;  // It is taken second, and guards the rest.
    std::optional<Budget> budget_;
    std::condition_variable run_has_ended_;
};

}  // namespace cinnabar::node
