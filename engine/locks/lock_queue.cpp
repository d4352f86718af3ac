#include "locks/lock_queue.hpp"

#include <array>
#include <atomic>
#include <utility>

#include "base/check.hpp"
#include "base/fork_guard.hpp"
#include "locks/lock_list.hpp"

namespace cinnabar {

namespace {

constexpr int kTimesPassedMax = 8;

struct ProcessLocks {
    const uint32_t process = begin_life();
    LockQueue::Mutex mutex;
    LockQueue::Graph graph;
};

// A child of fork() gets its own, because a thread of the parent may hold the mutex. They are never
// freed, so tables may be static objects.
ProcessLocks& locks_of_this_process() {
    static std::atomic<ProcessLocks*> current = nullptr;
    ProcessLocks* locks = current;
    if (locks != nullptr && locks->process == alive_word()) return *locks;
    auto fresh = std::make_unique<ProcessLocks>();
    return current.compare_exchange_strong(locks, fresh.get()) ? *fresh.release() : *locks;
}

using RequestsByArrival = std::map<uint64_t, const LockQueue::Waiter*>;

// Returns the requests with the same keys and mode.
RequestsByArrival& requests_like(const LockQueue::Waiter& waiter) {
    return waiter.lock.mode == LockMode::shared ? waiter.line->shared : waiter.line->exclusive;
}

}  // namespace

LockQueue::Graph& LockQueue::Graph::of_this_process() {
    return locks_of_this_process().graph;
}

LockQueue::Mutex& LockQueue::mutex() {
    return locks_of_this_process().mutex;
}

void LockQueue::Mutex::unlock() {
    Wakeups sleepers = std::exchange(sleepers_, {});
    mutex_.unlock();
    sleepers.wake_all();
}

// --- Lines --------------------------------------------------------------------------------------

LockQueue::Lines& LockQueue::lines_for(const KeyRange& keys) {
    const bool is_single = LockView::of(keys, {}).extent == LockView::Extent::single_key;
    return is_single ? key_lines_ : range_lines_;
}

// Calls `visit` with the lines that overlap the keys, until it returns true.
template <class Visit>
bool LockQueue::any_line(const KeyRange& keys, const Visit& visit) const {
    const LockView wanted = LockView::of(keys, {});
    for (auto line = key_lines_.lower_bound(keys.begin);
         line != key_lines_.end() && wanted.contains(line->first.begin); ++line)
        if (visit(line->second)) return true;
    return std::ranges::any_of(range_lines_, [&](const auto& line) {
        return wanted.overlaps(LockView::of(line.first, {})) && visit(line.second);
    });
}

void LockQueue::enqueue(Waiter& waiter) {
    // A cycle needs a request that waits for this transaction. A later one searches for itself.
    const Tid& tid = waiter.age.tid;
    waiter.may_be_in_cycle = graph_.waiters.contains(tid) ||
                             std::ranges::any_of(graph_.tables, [&](const LockQueue* table) {
                                 return table->is_awaited(tid);
                             });
    Line& line = lines_for(waiter.lock.keys)[waiter.lock.keys];
    waiter.line = &line;
    waiter.place = line.waiters.insert(line.waiters.end(), &waiter);
    requests_like(waiter).emplace(waiter.arrival, &waiter);
    line.skipping += waiter.skips_queue ? 1 : 0;
    graph_.waiters.emplace(tid, &waiter);
    if (waiting_++ == 0) graph_.tables.insert(this);
    if (waiter.observer != nullptr) waiter.observer->on_wait(waiter);
}

void LockQueue::prefer(Waiter& waiter) {
    if (waiter.lock.mode == LockMode::exclusive)
        waiter.line->preferred.emplace(waiter.arrival, &waiter);
}

void LockQueue::dismiss(Waiter& waiter, Result<void> verdict) {
    CNB_CHECK(!waiter.verdict, {"transaction", waiter.age.tid.sequence});
    requests_like(waiter).erase(waiter.arrival);
    Line& line = *std::exchange(waiter.line, nullptr);
    line.waiters.erase(waiter.place);
    line.preferred.erase(waiter.arrival);
    line.skipping -= waiter.skips_queue ? 1 : 0;
    if (line.waiters.empty()) lines_for(waiter.lock.keys).erase(waiter.lock.keys);
    auto entry = graph_.waiters.equal_range(waiter.age.tid).first;
    while (entry->second != &waiter) ++entry;
    graph_.waiters.erase(entry);
    if (--waiting_ == 0) graph_.tables.erase(this);
    waiter.verdict = std::move(verdict);
    if (waiter.observer != nullptr) waiter.observer->on_verdict(waiter);
    waiter.wake();
}

// --- The waits-for graph ------------------------------------------------------------------------

// Calls `visit` with the holders of conflicting locks, some of them repeatedly, until it returns
// true. A range may contain far more locks than the table has owners.
template <class Visit>
bool LockQueue::any_holder(const Lock& lock, const Visit& visit) const {
    if (const auto found = granted_.any_conflict_within(owners_.size() + 1, lock, visit))
        return *found;
    return std::ranges::any_of(owners_, [&](const auto& owner) {
        return owner.second.locks.conflicts_with(lock) && visit(owner.first);
    });
}

// A request waits for conflicting holders and for conflicting requests before it in the queue.
template <class Visit>
bool LockQueue::any_blocker(const Waiter& waiter, const Visit& visit) const {
    const Tid& tid = waiter.age.tid;
    if (any_holder(waiter.lock, [&](const OwnerId& holder) {
            return waiter.owner().competes_with(holder) && visit(holder);
        }))
        return true;
    if (waiter.skips_queue) return false;
    return any_line(waiter.lock.keys, [&](const Line& line) {
        if (waiter.lock.mode == LockMode::shared && line.exclusive.empty()) return false;
        if (line.waiters.front()->arrival >= waiter.arrival) return false;
        const std::list<Waiter*>::const_iterator after =
            &line == waiter.line ? waiter.place : line.waiters.cend();
        for (auto place = std::reverse_iterator(after); place != line.waiters.rend(); ++place) {
            const Waiter& earlier = **place;
            if (earlier.arrival > waiter.arrival || earlier.age.tid == tid ||
                !conflict(earlier.lock.mode, waiter.lock.mode))
                continue;
            if (visit(earlier.owner())) return true;
            // That request leads to all earlier ones, so a line has a linear number of edges.
            if (!earlier.skips_queue && earlier.lock.mode == LockMode::exclusive) break;
        }
        return false;
    });
}

std::vector<LockQueue::Age> LockQueue::holders_for(const Waiter& waiter) const {
    const std::array<const Waiter*, 1> only = {&waiter};
    std::vector<Age> holders = holders_for_any(only);
    std::erase_if(holders, [&](const Age& holder) { return holder.tid == waiter.age.tid; });
    return holders;
}

// Of the requests with the same keys and mode, the last that queues waits for all that the earlier
// ones wait for. So the latest request is visited first, and no line is walked. The transaction of
// an earlier request counts only when it has become a holder.
std::vector<LockQueue::Age> LockQueue::holders_for_any(
    std::span<const Waiter* const> waiters) const {
    std::vector<Age> holders;
    RequestsByArrival unvisited;
    for (const Waiter* const waiter : waiters) unvisited.emplace(waiter->arrival, waiter);
    std::unordered_set<const RequestsByArrival*> with_holders, with_earlier, reached;
    while (!unvisited.empty()) {
        const Waiter& request = *unvisited.extract(std::prev(unvisited.end())).mapped();
        if (with_holders.insert(&requests_like(request)).second)
            any_holder(request.lock, [&](const OwnerId& holder) {
                holders.push_back(owners_.at(holder).age);
                return false;
            });
        if (request.skips_queue || !with_earlier.insert(&requests_like(request)).second) continue;
        reached.insert(&requests_like(request));
        const auto add_last_earlier = [&](const RequestsByArrival& others) {
            auto other = others.lower_bound(request.arrival);
            if (other == others.begin() || !reached.insert(&others).second) return;
            for (--other; other != others.begin() && other->second->skips_queue;) --other;
            unvisited.insert(*other);
        };
        any_line(request.lock.keys, [&](const Line& line) {
            add_last_earlier(line.exclusive);
            if (request.lock.mode == LockMode::exclusive) add_last_earlier(line.shared);
            return false;
        });
    }
    std::ranges::sort(holders, {}, &Age::tid);
    holders.erase(std::unique(holders.begin(), holders.end()), holders.end());
    return holders;
}

std::vector<uint64_t> LockQueue::handlers_for(const Waiter& waiter) const {
    CNB_CHECK(waiter.handler != nullptr);
    std::vector<uint64_t> handlers;
    any_blocker(waiter, [&](const OwnerId& blocker) {
        handlers.push_back(blocker.handler->id);
        return false;
    });
    return handlers;
}

std::vector<LockQueue::Waiter*> LockQueue::waiters_of(const Tid& tid) const {
    std::vector<Waiter*> waiters;
    for (auto [entry, last] = graph_.waiters.equal_range(tid); entry != last; ++entry)
        if (&entry->second->table == this) waiters.push_back(entry->second);
    return waiters;
}

// Returns whether `from` waits for the goal, directly or not.
bool LockQueue::reaches(Waiter& from, Search& search, const OwnerId& goal) const {
    search.path.push_back(&from);
    const bool is_found = from.table.any_blocker(from, [&](const OwnerId& blocker) {
        if (blocker.includes(goal)) return true;
        if (!search.seen.insert(blocker).second) return false;
        const auto [first, last] = graph_.waiters.equal_range(blocker.tid);
        return std::any_of(first, last, [&](const auto& next) {
            // All nodes of a cycle of handlers must learn of it, so that is left to a probe.
            if (from.handler != nullptr && next.second->observer != from.observer) return false;
            return blocker.includes(next.second->owner()) && reaches(*next.second, search, goal);
        });
    });
    if (!is_found) search.path.pop_back();
    return is_found;
}

bool LockQueue::is_blocked(const Waiter& waiter) const {
    return any_blocker(waiter, [](const OwnerId&) { return true; });
}

// Queueing such a transaction after the requests that wait for it would be a needless deadlock.
bool LockQueue::is_awaited(const Tid& tid) const {
    const auto owner = waiting_ == 0 ? owners_.end() : owners_.find({tid});
    if (owner == owners_.end()) return false;
    const HeldLocks& locks = owner->second.locks;
    const auto mode_of = [](const Line& line) {
        return line.exclusive.empty() ? LockMode::shared : LockMode::exclusive;
    };
    if (locks.all().size() <= key_lines_.size())
        return std::ranges::any_of(locks.all(), [&](const Lock& own) {
            return any_line(own.keys,
                            [&](const Line& line) { return conflict(own.mode, mode_of(line)); });
        });
    const auto waits_for_it = [&](const Lines::value_type& line) {
        return locks.conflicts_with({line.first, mode_of(line.second)});
    };
    return std::ranges::any_of(range_lines_, waits_for_it) ||
           std::ranges::any_of(key_lines_, waits_for_it);
}

std::vector<LockQueue::Waiter*> LockQueue::cycle_through(Waiter& waiter) {
    Search cycle;
    if (!waiter.verdict && waiter.may_be_in_cycle)
        waiter.may_be_in_cycle = waiter.table.reaches(waiter, cycle, waiter.owner());
    return std::move(cycle.path);
}

void LockQueue::break_deadlocks(Waiter& waiter) {
    for (auto cycle = cycle_through(waiter); !cycle.empty(); cycle = cycle_through(waiter)) {
        Waiter* victim = &waiter;
        std::string members;
        for (Waiter* member : cycle) {
            if (member->age.may_be_younger_than(victim->age)) victim = member;
            members += (members.empty() ? "" : ", ") + text_of(member->age.tid);
        }
        if (victim->observer != nullptr) victim->observer->on_local_deadlock();
        victim->table.abort(*victim, "it is the youngest in a deadlock of " + members);
    }
}

// --- Granting and refusing ----------------------------------------------------------------------

void LockQueue::grant(const Age& age, const Lock& lock, const NestedOwner* handler) {
    const OwnerId id{age.tid, handler};
    Owner& owner = owners_[id];
    owner.age = age;
    owner.locks.add(lock);
    granted_.add(id, lock);
    any_line(lock.keys, [&](const Line& line) {
        Observer* const observer = line.waiters.front()->observer;
        if (observer != nullptr && handler == nullptr) observer->on_new_holder(age);
        return true;
    });
    // If the owner waits in another thread, its new lock may have closed a cycle.
    const auto [first, last] = graph_.waiters.equal_range(age.tid);
    for (auto other = first; other != last; ++other) {
        if (!id.includes(other->second->owner())) continue;
        other->second->may_be_in_cycle = true;
        other->second->wake();
    }
}

// Only lines that overlap the freed keys can advance. The line with the oldest request goes first.
void LockQueue::grant_waiters(std::span<const Lock> freed) {
    if (waiting_ == 0) return;
    std::map<uint64_t, const Line*> lines;
    for (const Lock& lock : freed)
        any_line(lock.keys, [&](const Line& line) {
            lines.emplace(line.waiters.front()->arrival, &line);
            return false;
        });
    for (const auto& [arrival, line] : lines) grant_in(*line);
}

// An exclusive request that waits blocks all later ones, except those that skip the queue. The line
// is destroyed when its last request is granted.
void LockQueue::grant_in(const Line& line) {
    size_t skipping = line.skipping;
    bool is_closed = false;
    auto place = line.waiters.begin();
    for (size_t left = line.waiters.size(); left > 0 && (!is_closed || skipping > 0); --left) {
        Waiter& waiter = **place++;
        skipping -= waiter.skips_queue ? 1 : 0;
        if (is_closed && !waiter.skips_queue) continue;
        if (is_blocked(waiter)) {
            is_closed |= waiter.lock.mode == LockMode::exclusive;
        } else {
            Waiter& chosen = choose_for_turn_of(waiter);
            dismiss(chosen, {});
            grant(chosen.age, chosen.lock, chosen.handler);
            if (&chosen != &waiter) return;
        }
    }
}

// A transaction with several requests does not pass, so that they are granted in their order.
LockQueue::Waiter& LockQueue::choose_for_turn_of(Waiter& next) const {
    if (next.line->preferred.empty() || next.skips_queue || next.times_passed == kTimesPassedMax)
        return next;
    Waiter& preferred = *next.line->preferred.begin()->second;
    const Tid& tid = preferred.age.tid;
    if (graph_.waiters.count(tid) > 1 ||
        any_holder(preferred.lock, [&](const OwnerId& holder) { return holder.tid != tid; }))
        return next;
    ++next.times_passed;
    return preferred;
}

void LockQueue::abort(Waiter& victim, const std::string& why) {
    withdraw(victim, fail(Errc::aborted, "transaction " + text_of(victim.age.tid) +
                                             " must abort, and can be retried: " + why)
                         .value());
}

// --- The interface ------------------------------------------------------------------------------

bool LockQueue::try_acquire(Waiter& waiter) {
    waiter.skips_queue = waiter.handler != nullptr;
    waiter.arrival = ++arrivals_;
    bool is_free = !is_blocked(waiter);
    if (!is_free && !waiter.skips_queue && is_awaited(waiter.age.tid)) {
        waiter.skips_queue = true;
        is_free = !is_blocked(waiter);
    }
    if (is_free) grant(waiter.age, waiter.lock, waiter.handler);
    return is_free;
}

void LockQueue::withdraw(Waiter& waiter, const Error& error) {
    dismiss(waiter, fail(error));
    // No request queues after a turn.
    if (waiter.handler == nullptr) grant_waiters({&waiter.lock, 1});
}

std::vector<Lock> LockQueue::take_locks_of(const OwnerId& id) {
    auto owner = owners_.extract(id);
    std::vector<Lock> locks = owner ? std::move(owner.mapped().locks).take() : std::vector<Lock>();
    for (const Lock& lock : locks) granted_.remove(id, lock.keys);
    return locks;
}

void LockQueue::pass_on(const OwnerId& handler, const NestedOwner* heir) {
    for (Waiter* const waiter : waiters_of(handler.tid))
        if (waiter->owner() == handler) dismiss(*waiter, {});
    const std::vector<Lock> turns = take_locks_of(handler);
    for (const Lock& turn : turns)
        if (heir != nullptr && !covers({handler.tid, heir}, turn))
            grant({{}, handler.tid}, turn, heir);
    grant_waiters(turns);
}

void LockQueue::release(const Tid& tid) {
    std::vector<Lock> freed = take_locks_of({tid});
    for (Waiter* const waiter : waiters_of(tid)) {
        freed.push_back(waiter->lock);
        std::string why = "transaction " + text_of(tid) +
                          " ended while it waited for a lock, by its deadline or its owner";
        if (const std::vector<Age> holders = holders_for(*waiter); !holders.empty())
            why += "; it waited for transaction " + text_of(holders.front().tid);
        dismiss(*waiter, fail(Errc::aborted, std::move(why)));
    }
    grant_waiters(freed);
}

}  // namespace cinnabar
