#include "locks/deadlock_detector.hpp"

#include <algorithm>
#include <tuple>
#include <utility>

#include "base/check.hpp"
#include "base/memory_shortage.hpp"

namespace cinnabar {

namespace {

// The waits that begin within this time share their searches, and short ones cause no message.
constexpr std::chrono::microseconds kSearchDelay{200};

std::chrono::microseconds repeat_interval_of(const LockQueue::Waiter& waiter) {
    constexpr std::chrono::milliseconds kShortest{10};
    return std::clamp(waiter.table.patience(), kShortest, DeadlockDetector::kRepeatInterval);
}

}  // namespace

void DeadlockDetector::receive(NodeId from, LockProbe probe) {
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    const std::unique_lock guard = LockQueue::lock();
    chaser_.receive(from, std::move(probe));
}

void DeadlockDetector::report(NodeCounters& counters) const {
    const std::unique_lock guard = LockQueue::lock();
    counters.lock_requests_waiting = waiting_.size();
    counters.deadlocks = {{"cycle", victims_of_cycles_},
                          {"wait_die", victims_of_wait_die_},
                          {"turns", victims_of_turns_}};
    wait_times_.report(counters.lock_waits);
}

std::map<Tid, std::vector<TransactionStatus::LockWait>> DeadlockDetector::waits() const {
    constexpr size_t kKeyBytesMax = 64;
    std::map<Tid, std::vector<TransactionStatus::LockWait>> all;
    const std::unique_lock guard = LockQueue::lock();
    for (const auto& [tid, waiting] : waiting_) {
        const LockQueue::Waiter& waiter = *waiting.waiter;
        TransactionStatus::LockWait wait{waiter.lock.keys.begin.substr(0, kKeyBytesMax),
                                         waiter.lock.mode == LockMode::exclusive, waiting.since};
        for (const TransactionAge& holder : waiter.table.holders_for(waiter))
            wait.holders.push_back(holder.tid);
        if (waiter.handler != nullptr) wait.holders.push_back(tid);
        all[tid].push_back(std::move(wait));
    }
    return all;
}

// --- The requests -------------------------------------------------------------------------------

void DeadlockDetector::on_wait(LockQueue::Waiter& waiter) {
    const Waiting waiting{&waiter, draw_number(), executor_.now(),
                          waiter.blocks_thread && executor_.is_in_loop()};
    waiting_.emplace(waiter.age.tid, waiting);
    has_waiters_ = true;
    if (!searches_) return;
    schedule_repeat(waiting, waiting.since);
    if (waiter.handler != nullptr) return;
    for (const TransactionAge& holder : waiter.table.holders_for(waiter)) on_new_holder(holder);
    if (neighbours_of(waiter.age.tid).has_conflicts) LockQueue::prefer(waiter);
}

void DeadlockDetector::on_new_holder(const TransactionAge& holder) {
    if (!searches_) return;
    on_awaited(holder.tid);
    search_again(holder);
}

void DeadlockDetector::on_awaited(const Tid& tid) {
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    host_.note_conflict(tid);
    for (auto [entry, last] = waiting_.equal_range(tid); entry != last; ++entry)
        LockQueue::prefer(*entry->second.waiter);
}

void DeadlockDetector::on_verdict(LockQueue::Waiter& waiter) {
    const auto [first, last] = waiting_.equal_range(waiter.age.tid);
    const auto found =
        std::find_if(first, last, [&](const auto& one) { return one.second.waiter == &waiter; });
    CNB_CHECK(found != last, {"transaction", waiter.age.tid.sequence});
    wait_times_.add(executor_.now() - found->second.since);
    waiting_.erase(found);
    has_waiters_ = !waiting_.empty();
    if (searches_ && waiter.handler == nullptr) host_.note_conflict(waiter.age.tid);
}

std::vector<EdgeChaser::Request> DeadlockDetector::requests_of(const Tid& tid) {
    std::vector<EdgeChaser::Request> requests;
    for (auto [entry, last] = waiting_.equal_range(tid); entry != last; ++entry) {
        const LockQueue::Waiter& waiter = *entry->second.waiter;
        requests.push_back({entry->second.number, waiter.age, waiter.table.holders_for(waiter)});
    }
    return requests;
}

bool DeadlockDetector::try_abort(const Tid& tid, uint64_t request, const std::string& why) {
    for (auto [entry, last] = waiting_.equal_range(tid); entry != last; ++entry) {
        LockQueue::Waiter& waiter = *entry->second.waiter;
        if (entry->second.number != request) continue;
        waiter.table.abort(waiter, why);
        return true;
    }
    return false;
}

// --- When to search -----------------------------------------------------------------------------

void DeadlockDetector::search_again(const TransactionAge& holder) {
    if (waiting_.empty()) return;
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    if (due_.empty())
        executor_.post_at(executor_.now() + kSearchDelay, Lane::completion, [this] {
            const std::unique_lock guard = LockQueue::lock();
            run_searches();
        });
    due_.emplace(holder.tid, holder);
}

void DeadlockDetector::run_searches() {
    for (const auto& [tid, holder] : std::exchange(due_, {}))
        if (!waiting_.empty()) chaser_.search(draw_number(), holder);
}

void DeadlockDetector::schedule_repeat(const Waiting& waiting, Time now) {
    const Time when = now + repeat_interval_of(*waiting.waiter);
    if (when >= next_repeat_) return;
    next_repeat_ = when;
    executor_.post_at(when, Lane::completion, [this, when] {
        const std::unique_lock guard = LockQueue::lock();
        if (when == next_repeat_) repeat();
    });
}

// Every cycle through several nodes has a distributed transaction that waits.
void DeadlockDetector::repeat() {
    const Time now = executor_.now();
    next_repeat_ = Time::max();
    for (const auto& [tid, waiting] : waiting_) {
        if (waiting.waiter->handler != nullptr) waiting.waiter->wake();
        if (!neighbours_of(tid).is_distributed()) continue;
        for (const TransactionAge& holder : waiting.waiter->table.holders_for(*waiting.waiter))
            due_.emplace(holder.tid, holder);
    }
    run_searches();
    std::erase_if(lost_trails_, [this](const auto& trail) {
        return waiting_.empty() || trail.second.last_report < last_repeat_;
    });
    last_repeat_ = now;
    apply_wait_die(now);
    const Time end = executor_.now();
    for (const auto& [tid, waiting] : waiting_) schedule_repeat(waiting, end);
}

// --- Wait-die -----------------------------------------------------------------------------------

void DeadlockDetector::on_lost(const Tid& holder, const Tid& lost, const TransactionAge& oldest) {
    if (waiting_.empty()) return;
    const Time now = executor_.now();
    LostTrail& trail =
        lost_trails_.try_emplace({holder, lost}, LostTrail{oldest, now, now}).first->second;
    trail.oldest = oldest;
    trail.last_report = now;
}

void DeadlockDetector::apply_wait_die(Time now) {
    std::vector<std::tuple<Tid, uint64_t, std::string>> victims;
    for (const auto& [tid, waiting] : waiting_)
        if (std::optional<std::string> why = reason_to_die(waiting, now))
            victims.emplace_back(tid, waiting.number, std::move(*why));
    for (const auto& [tid, request, why] : victims)
        if (try_abort(tid, request, why)) ++victims_of_wait_die_;
}

std::optional<std::string> DeadlockDetector::reason_to_die(const Waiting& waiting, Time now) {
    if (lost_trails_.empty() && !waiting.blocks_loop) return {};
    const LockQueue::Waiter& waiter = *waiting.waiter;
    const auto waited = std::chrono::floor<std::chrono::milliseconds>(now - waiting.since);
    if (waited < waiter.table.patience() || !neighbours_of(waiter.age.tid).is_distributed())
        return {};
    const auto waited_for = [](const TransactionAge& older) {
        return "it spans nodes and waited for a lock of the older transaction " +
               text_of(older.tid) + ", which may be a deadlock: ";
    };
    for (const TransactionAge& holder : waiter.table.holders_for(waiter)) {
        if (waiting.blocks_loop && waiter.age.may_be_younger_than(holder))
            return waited_for(holder) + "the wait blocks an event loop";
        for (auto entry = lost_trails_.lower_bound({holder.tid, {}});
             entry != lost_trails_.end() && entry->first.first == holder.tid; ++entry) {
            const LostTrail& trail = entry->second;
            if (trail.last_report - trail.first_report >= repeat_interval_of(waiter) / 2 &&
                waiter.age.may_be_younger_than(trail.oldest))
                return waited_for(trail.oldest) + "transaction " + text_of(entry->first.second) +
                       " is in doubt, or its waits cannot be followed";
        }
    }
    return {};
}

}  // namespace cinnabar
