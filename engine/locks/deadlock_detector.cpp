#include "locks/deadlock_detector.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"
#include "base/memory_shortage.hpp"

namespace cinnabar {

namespace {

// The waits that begin within this time share their searches, and short ones cause no message.
constexpr std::chrono::microseconds kSearchDelay{200};
// The requests that become overdue within this time share a review.
constexpr std::chrono::milliseconds kReviewDelay{5};
constexpr std::chrono::milliseconds kLockTimeoutMax = std::chrono::hours(24 * 365);

std::chrono::microseconds repeat_interval_of(const LockQueue::Waiter& waiter) {
    constexpr std::chrono::milliseconds kShortest{10};
    return std::clamp(waiter.table.patience(), kShortest, DeadlockDetector::kRepeatInterval);
}

}  // namespace

DeadlockDetector::DeadlockDetector(NodeId self, Host& host, Executor& executor, bool searches,
                                   std::optional<std::chrono::milliseconds> lock_timeout)
    : self_(self),
      host_(host),
      executor_(executor),
      searches_(searches),
      lock_timeout_(lock_timeout ? std::optional(std::clamp(*lock_timeout, {}, kLockTimeoutMax))
                                 : std::nullopt),
      chaser_(self, *this) {}

void DeadlockDetector::receive(NodeId from, LockProbe probe) {
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    const std::unique_lock guard = LockQueue::lock();
    chaser_.receive(from, std::move(probe));
}

bool DeadlockDetector::free_thread_for(const Tid& holder) {
    const std::unique_lock guard = LockQueue::lock();
    LockQueue::Waiter* youngest = nullptr;
    for (const auto& [tid, waiting] : waiting_) {
        LockQueue::Waiter& waiter = *waiting.waiter;
        if (tid != holder && waiter.handler == nullptr && waiter.blocks_thread &&
            waiting.is_in_nodes_thread &&
            (youngest == nullptr || waiter.age.may_be_younger_than(youngest->age)))
            youngest = &waiter;
    }
    if (youngest == nullptr) return false;
    youngest->table.abort(*youngest, "it waited for a lock in one of the last threads of node " +
                                         text_of(self_) + ", which transaction " + text_of(holder) +
                                         " needs to go on");
    ++victims_of_wait_die_;
    return true;
}

std::vector<BlockedWorker> DeadlockDetector::workers_waiting_for_locks() const {
    std::vector<BlockedWorker> workers;
    for (const auto& [tid, waiting] : waiting_) {
        const LockQueue::Waiter& waiter = *waiting.waiter;
        if (waiter.handler != nullptr || !waiter.blocks_thread || waiting.is_in_nodes_thread)
            continue;
        workers.push_back({waiting.thread, {waiting.handler, key_of(tid)}});
        for (const TransactionAge& holder : waiter.table.holders_for(waiter))
            workers.back().holders.push_back(key_of(holder.tid));
    }
    return workers;
}

void DeadlockDetector::report(NodeCounters& counters) const {
    const std::unique_lock guard = LockQueue::lock();
    counters.lock_requests_waiting = waiting_.size();
    counters.deadlocks = {{"cycle", victims_of_cycles_},
                          {"wait_die", victims_of_wait_die_},
                          {"turns", victims_of_turns_},
                          {"timeout", victims_of_timeout_}};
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
    const Waiting waiting{&waiter,
                          draw_number(),
                          executor_.now(),
                          static_cast<uint32_t>(waiter.line->exclusive.size()),
                          waiter.blocks_thread && executor_.is_in_loop(),
                          executor_.is_own_thread(),
                          is_server_thread()};
    waiting_.emplace(waiter.age.tid, waiting);
    has_waiters_ = true;
    if (lock_timeout_) schedule_review(waiting.since + *lock_timeout_);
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
    const EndedWait wait{found->second.since, found->second.writers,
                         waiter.verdict.value().has_value()};
    wait_times_.add(executor_.now() - wait.began);
    waiting_.erase(found);
    has_waiters_ = !waiting_.empty();
    if (searches_ && waiter.handler == nullptr) host_.note_end_of_wait(waiter.age.tid, wait);
}

std::vector<EdgeChaser::Request> DeadlockDetector::requests_of(const Tid& tid) {
    std::vector<EdgeChaser::Request> requests;
    for (auto [entry, last] = waiting_.equal_range(tid); entry != last; ++entry) {
        const LockQueue::Waiter& waiter = *entry->second.waiter;
        requests.push_back({entry->second.number, waiter.age, waiter.table.holders_for(waiter)});
    }
    return requests;
}

// A handler that waits for its turn depends on a sibling, which may be idle.
std::chrono::milliseconds DeadlockDetector::idle_time_of(const Tid& tid) {
    const auto [first, last] = waiting_.equal_range(tid);
    const bool waits_for_lock = std::any_of(
        first, last, [](const auto& one) { return one.second.waiter->handler == nullptr; });
    return waits_for_lock ? std::chrono::milliseconds() : host_.idle_time_of(tid);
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
    std::unordered_map<const LockQueue*, std::vector<const LockQueue::Waiter*>> distributed;
    for (const auto& [tid, waiting] : waiting_) {
        if (waiting.waiter->handler != nullptr)
            waiting.waiter->wake();
        else if (neighbours_of(tid).is_distributed())
            distributed[&waiting.waiter->table].push_back(waiting.waiter);
    }
    // NOLINTNEXTLINE(bugprone-nondeterministic-pointer-iteration-order): any order adds the same.
    for (const auto& [table, waiters] : distributed)
        for (const TransactionAge& holder : table->holders_for_any(waiters))
            due_.emplace(holder.tid, holder);
    run_searches();
    wait_die_.forget_before(waiting_.empty() ? Time::max() : last_repeat_);
    last_repeat_ = now;
    review();
    const Time end = executor_.now();
    for (const auto& [tid, waiting] : waiting_) schedule_repeat(waiting, end);
}

// --- Reviews ------------------------------------------------------------------------------------

void DeadlockDetector::on_lost(const SearchReport& report) {
    if (!waiting_.empty()) wait_die_.on_lost(report, executor_.now());
}

void DeadlockDetector::on_idle(const SearchReport& report, std::chrono::milliseconds idle_for) {
    if (waiting_.empty()) return;
    const Time now = executor_.now();
    wait_die_.on_idle(report, idle_for, now);
    schedule_review(now + kReviewDelay);
}

void DeadlockDetector::schedule_review(Time when) {
    if (when >= next_review_) return;
    next_review_ = when;
    executor_.post_at(when, Lane::completion, [this, when] {
        const std::unique_lock guard = LockQueue::lock();
        if (when != next_review_) return;
        next_review_ = Time::max();
        review();
    });
}

void DeadlockDetector::review() {
    const Time now = executor_.now();
    if (lock_timeout_) apply_timeout(now);
    if (searches_) apply_wait_die(now);
}

void DeadlockDetector::apply_timeout(Time now) {
    const std::chrono::milliseconds timeout = lock_timeout_.value_or(kLockTimeoutMax);
    std::vector<std::pair<Tid, uint64_t>> overdue;
    Time next = Time::max();
    for (const auto& [tid, waiting] : waiting_) {
        if (waiting.waiter->handler != nullptr) continue;
        if (now >= waiting.since + timeout)
            overdue.emplace_back(tid, waiting.number);
        else
            next = std::min(next, waiting.since + timeout);
    }
    schedule_review(std::max(next, now + kReviewDelay));
    const std::string why = "it has waited for a lock for " + std::to_string(timeout.count()) +
                            " ms, which is the lock_timeout of node " + text_of(self_);
    for (const auto& [tid, request] : overdue)
        if (try_abort(tid, request, why)) ++victims_of_timeout_;
}

void DeadlockDetector::apply_wait_die(Time now) {
    std::vector<WaitDie::Request> suspects;
    Time next = Time::max();
    for (const auto& [tid, waiting] : waiting_) {
        if (!wait_die_.has_reports() && !waiting.blocks_loop) continue;
        const std::chrono::milliseconds patience = waiting.waiter->table.patience();
        if (std::chrono::floor<std::chrono::milliseconds>(now - waiting.since) < patience)
            next = std::min(next, waiting.since + std::min(patience, kLockTimeoutMax));
        else if (std::optional<WaitDie::Request> request = suspect(waiting))
            suspects.push_back(std::move(*request));
    }
    schedule_review(std::max(next, now + kReviewDelay));
    for (const WaitDie::Victim& victim : wait_die_.victims_among(suspects))
        if (try_abort(victim.tid, victim.request, victim.why)) ++victims_of_wait_die_;
}

// The holders come last, because finding them costs most.
std::optional<WaitDie::Request> DeadlockDetector::suspect(const Waiting& waiting) {
    const LockQueue::Waiter& waiter = *waiting.waiter;
    if (!neighbours_of(waiter.age.tid).is_distributed()) return {};
    WaitDie::Request request{.age = waiter.age,
                             .number = waiting.number,
                             .patience = waiter.table.patience(),
                             .repeat_interval = repeat_interval_of(waiter),
                             .blocks_loop = waiting.blocks_loop,
                             .threads = host_.threads_of(waiter.age.tid)};
    if (waiter.blocks_thread)
        add_thread(request.threads,
                   {self_, waiting.is_in_nodes_thread || waiting.is_in_server_thread});
    if (!wait_die_.may_concern(request)) return {};
    request.holders = waiter.table.holders_for(waiter);
    return request;
}

}  // namespace cinnabar
