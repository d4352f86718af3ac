#include "node/timer_queue.hpp"

#include <algorithm>

#include "base/check.hpp"

namespace cinnabar::node {

namespace {

// A wake-up scans all branches, so it schedules the next one no sooner than this.
constexpr std::chrono::milliseconds kScanInterval{10};
constexpr std::chrono::milliseconds kRetryMin{100};
constexpr std::chrono::milliseconds kRetryMax{10'000};
// The backoff of an outcome starts at this step. A session loses no message unnoticed, and a
// participant that is only slow should not receive the outcome twice.
constexpr uint32_t kOutcomeBackoff = 4;

}  // namespace

void TimerQueue::set_deadline(Timers& timers, Time deadline) {
    timers.deadline_ = deadline;
    wake_at(deadline);
}

std::chrono::milliseconds TimerQueue::time_left(const Timers& timers) const {
    const auto left = timers.deadline_ - executor_.now();
    return std::chrono::duration_cast<std::chrono::milliseconds>(left);
}

void TimerQueue::schedule_retry(Timers& timers, Retry what) {
    if (what == Retry::outcome) timers.retries_ = std::max(timers.retries_, kOutcomeBackoff);
    const auto wait = std::min(kRetryMin * (1 << std::min(timers.retries_++, 16U)), kRetryMax);
    timers.retry_ = executor_.now() + wait;
    wake_at(timers.retry_);
}

std::vector<commit::Event> TimerQueue::take_due(Time scheduled, TransactionTable& table) {
    CNB_CHECK(scheduled != Time::max());
    if (scheduled != next_wakeup_.load()) return {};
    const Time now = executor_.now();
    std::vector<commit::Event> due;
    Time next = Time::max();
    for (Branch& branch : table.branches()) {
        Timers& timers = branch.timers;
        if (timers.deadline_ <= now) {
            due.emplace_back(commit::DeadlinePassed{branch.tid});
            timers.deadline_ = Time::max();
        }
        if (timers.retry_ <= now) {
            due.emplace_back(commit::RetryDue{branch.tid});
            timers.retry_ = Time::max();
        }
        next = std::min({next, timers.deadline_, timers.retry_});
    }
    next_wakeup_ = Time::max();
    wake_at(std::max(next, now + kScanInterval));
    return due;
}

// The executor cannot cancel a task, so a superseded wake-up still runs. take_due() ignores it.
void TimerQueue::wake_at(Time when) {
    Time next = next_wakeup_;
    do {
        if (when >= next) return;
    } while (!next_wakeup_.compare_exchange_weak(next, when));
    executor_.run_at(when, [this, when] { on_wakeup_(when); });
}

}  // namespace cinnabar::node
