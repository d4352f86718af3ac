#include "node/log/space_reclaimer.hpp"

#include <algorithm>
#include <utility>

#include "format/node_names.hpp"

namespace cinnabar::node {

namespace {

using Seconds = std::chrono::duration<double>;

// Writers may have used half of the paced part of their budget after this time.
constexpr Seconds kHalfBudgetTime{1};
constexpr Seconds kShortRun{0.1};

}  // namespace

void SpaceReclaimer::set(Reclaim reclaim, const Log* log, bool has_slack) {
    std::lock_guard lock(mutex_);
    reclaim_ = std::move(reclaim);
    log_ = log;
    has_slack_ = has_slack;
    measure_space();
}

void SpaceReclaimer::measure_space() {
    is_nearly_full_ = log_ != nullptr &&
                      log_->segments_free() < log_->segments_kept_back() + kSegmentsOfNearlyFull;
}

Result<void> SpaceReclaimer::run_if_due() {
    if (!is_due_ && !is_pinned_) return {};
    std::lock_guard lock(mutex_);
    is_running_ = true;
    if ((is_due_ || is_pinned_) && reclaim_) {
        const auto began = std::chrono::steady_clock::now();
        result_ = reclaim_();
        was_short_ = std::chrono::steady_clock::now() - began < kShortRun;
    }
    is_running_ = false;
    is_pinned_ = !result_ && result_.error().code == Errc::pinned;
    measure_space();
    std::lock_guard budget_lock(budget_mutex_);
    is_due_ = false;
    budget_.reset();
    run_has_ended_.notify_all();
    return result_;
}

Result<void> SpaceReclaimer::await_run() {
    ++waiting_writers_;
    Result<void> done = run_if_due();
    --waiting_writers_;
    return done;
}

// The length of a run is not known, so writers may have used t / (t + kHalfBudgetTime) of the
// budget after the time t. After a short run, half of it is free, so that another short run delays
// no writer. In a long one that would double each wait.
// Returns false if the caller must wait for the whole run, or make it.
bool SpaceReclaimer::pace(uint64_t bytes, const NodeLog& log) {
    using Clock = std::chrono::steady_clock;
    for (std::unique_lock lock(budget_mutex_); is_due_;) {
        if (const Log& pool = *log.log(); !budget_)
            budget_ = {
                Clock::now(), log.appended(),
                pool.segments_total() * pool.segment_bytes() / format::kPoolPartBesideCheckpoint};
        const uint64_t used = log.appended().value - budget_->from.value + bytes;
        const auto elapsed = Clock::now() - budget_->since;
        // The node's threads may all be blocked.
        if (used >= budget_->bytes || (!is_running_ && elapsed > kHalfBudgetTime)) return false;
        const uint64_t paced = used - std::min(used, was_short_ ? budget_->bytes / 2 : 0);
        const auto due_after = kHalfBudgetTime * paced / (budget_->bytes - used);
        if (elapsed >= due_after) break;
        ++waiting_writers_;
        run_has_ended_.wait_for(lock, std::min<Seconds>(due_after - elapsed, kHalfBudgetTime));
        --waiting_writers_;
    }
    return true;
}

}  // namespace cinnabar::node
