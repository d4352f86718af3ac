#include "locks/lock_queue.hpp"

#include <atomic>
#include <utility>

#include "base/check.hpp"
#include "base/fork_guard.hpp"
#include "locks/lock_list.hpp"

namespace cinnabar {

namespace {

struct ProcessLocks {
    const uint32_t process = begin_life();
    std::mutex mutex;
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

}  // namespace

LockQueue::Graph& LockQueue::Graph::of_this_process() {
    return locks_of_this_process().graph;
}

std::unique_lock<std::mutex> LockQueue::lock() {
    return std::unique_lock(locks_of_this_process().mutex);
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
    line.exclusive += waiter.lock.mode == LockMode::exclusive ? 1 : 0;
    line.skipping += waiter.skips_queue ? 1 : 0;
    graph_.waiters.emplace(tid, &waiter);
    if (waiting_++ == 0) graph_.tables.insert(this);
    if (waiter.observer != nullptr) waiter.observer->on_wait(waiter);
}

void LockQueue::dismiss(Waiter& waiter, Result<void> verdict) {
    CNB_CHECK(!waiter.verdict, {"transaction", waiter.age.tid.sequence});
    Line& line = *std::exchange(waiter.line, nullptr);
    line.waiters.erase(waiter.place);
    line.exclusive -= waiter.lock.mode == LockMode::exclusive ? 1 : 0;
    line.skipping -= waiter.skips_queue ? 1 : 0;
    if (line.waiters.empty()) lines_for(waiter.lock.keys).erase(waiter.lock.keys);
    auto entry = graph_.waiters.equal_range(waiter.age.tid).first;
    while (entry->second != &waiter) ++entry;
    graph_.waiters.erase(entry);
    if (--waiting_ == 0) graph_.tables.erase(this);
    if (waiter.observer != nullptr) waiter.observer->on_verdict(waiter);
    waiter.verdict = std::move(verdict);
    waiter.wake();
}

// --- The waits-for graph ------------------------------------------------------------------------

template <class Visit>
bool LockQueue::any_holder(const Waiter& waiter, const Visit& visit) const {
    return granted_.any_conflict(waiter.lock, [&](const Tid& holder) {
        return holder != waiter.age.tid && visit(owners_.at(holder).age);
    });
}

template <class Visit>
bool LockQueue::any_earlier_request(const Waiter& waiter, const Visit& visit) const {
    const Tid& tid = waiter.age.tid;
    if (waiter.skips_queue) return false;
    return any_line(waiter.lock.keys, [&](const Line& line) {
        if (waiter.lock.mode == LockMode::shared && line.exclusive == 0) return false;
        if (line.waiters.front()->arrival >= waiter.arrival) return false;
        const std::list<Waiter*>::const_iterator after =
            &line == waiter.line ? waiter.place : line.waiters.cend();
        for (auto place = std::reverse_iterator(after); place != line.waiters.rend(); ++place) {
            const Waiter& earlier = **place;
            if (earlier.arrival > waiter.arrival || earlier.age.tid == tid ||
                !conflict(earlier.lock.mode, waiter.lock.mode))
                continue;
            if (visit(earlier)) return true;
            // That request leads to all earlier ones, so a line has a linear number of edges.
            if (!earlier.skips_queue && earlier.lock.mode == LockMode::exclusive) break;
        }
        return false;
    });
}

// A request waits for conflicting holders and for conflicting requests before it in the queue.
template <class Visit>
bool LockQueue::any_blocker(const Waiter& waiter, const Visit& visit) const {
    return any_holder(waiter, visit) ||
           any_earlier_request(waiter, [&](const Waiter& earlier) { return visit(earlier.age); });
}

// An exclusive request has all the holders of the earlier ones in its line, so a long line is not
// walked. The transactions of earlier requests count only when they have become holders.
std::vector<LockQueue::Age> LockQueue::holders_for(const Waiter& waiter) const {
    std::vector<Age> holders;
    std::vector<const Waiter*> unvisited{&waiter};
    std::unordered_set<const Waiter*> seen;
    while (!unvisited.empty()) {
        const Waiter& request = *unvisited.back();
        unvisited.pop_back();
        any_holder(request, [&](const Age& holder) {
            if (holder.tid != waiter.age.tid) holders.push_back(holder);
            return false;
        });
        any_earlier_request(request, [&](const Waiter& earlier) {
            if ((earlier.line != request.line || request.lock.mode == LockMode::shared) &&
                seen.insert(&earlier).second)
                unvisited.push_back(&earlier);
            return false;
        });
    }
    std::ranges::sort(holders, {}, &Age::tid);
    holders.erase(std::unique(holders.begin(), holders.end()), holders.end());
    return holders;
}

// Returns whether `from` waits for the goal, directly or not.
bool LockQueue::reaches(Waiter& from, Search& search, const Tid& goal) const {
    search.path.push_back(&from);
    const bool is_found = from.table.any_blocker(from, [&](const Age& blocker) {
        if (blocker.tid == goal) return true;
        if (!search.seen.insert(blocker.tid).second) return false;
        const auto [first, last] = graph_.waiters.equal_range(blocker.tid);
        return std::any_of(first, last,
                           [&](const auto& next) { return reaches(*next.second, search, goal); });
    });
    if (!is_found) search.path.pop_back();
    return is_found;
}

bool LockQueue::is_blocked(const Waiter& waiter) const {
    return any_blocker(waiter, [](const Age&) { return true; });
}

// Queueing such a transaction after the requests that wait for it would be a needless deadlock.
bool LockQueue::is_awaited(const Tid& tid) const {
    if (waiting_ == 0 || !owners_.contains(tid)) return false;
    const auto waits_for_it = [&](const Lines::value_type& line) {
        const LockMode mode = line.second.exclusive > 0 ? LockMode::exclusive : LockMode::shared;
        return granted_.any_conflict({line.first, mode},
                                     [&](const Tid& holder) { return holder == tid; });
    };
    return std::ranges::any_of(key_lines_, waits_for_it) ||
           std::ranges::any_of(range_lines_, waits_for_it);
}

void LockQueue::break_deadlocks(Waiter& waiter) {
    while (!waiter.verdict && waiter.may_be_in_cycle) {
        Search cycle;
        waiter.may_be_in_cycle = waiter.table.reaches(waiter, cycle, waiter.age.tid);
        if (!waiter.may_be_in_cycle) return;
        Waiter* victim = &waiter;
        std::string members;
        for (Waiter* member : cycle.path) {
            if (member->age.may_be_younger_than(victim->age)) victim = member;
            members += (members.empty() ? "" : ", ") + text_of(member->age.tid);
        }
        victim->table.abort(*victim, "it is the youngest in a deadlock of " + members);
    }
}

// --- Granting and refusing ----------------------------------------------------------------------

void LockQueue::grant(const Age& age, const Lock& lock) {
    Owner& owner = owners_[age.tid];
    owner.age = age;
    owner.locks.push_back(lock);
    granted_.add(age.tid, lock);
    any_line(lock.keys, [&](const Line& line) {
        if (Observer* const observer = line.waiters.front()->observer) observer->on_new_holder(age);
        return true;
    });
    // If the transaction waits in another thread, its new lock may have closed a cycle.
    const auto [first, last] = graph_.waiters.equal_range(age.tid);
    for (auto other = first; other != last; ++other) {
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
            dismiss(waiter, {});
            grant(waiter.age, waiter.lock);
        }
    }
}

void LockQueue::abort(Waiter& victim, const std::string& why) {
    withdraw(victim, fail(Errc::aborted, "transaction " + text_of(victim.age.tid) +
                                             " must abort, and can be retried: " + why)
                         .value());
}

// --- The interface ------------------------------------------------------------------------------

bool LockQueue::try_acquire(Waiter& waiter) {
    waiter.skips_queue = is_awaited(waiter.age.tid);
    waiter.arrival = ++arrivals_;
    const bool is_free = !is_blocked(waiter);
    if (is_free) grant(waiter.age, waiter.lock);
    return is_free;
}

void LockQueue::withdraw(Waiter& waiter, const Error& error) {
    dismiss(waiter, fail(error));
    grant_waiters({&waiter.lock, 1});
}

void LockQueue::release(const Tid& tid) {
    auto owner = owners_.extract(tid);
    std::vector<Lock> freed = owner ? std::move(owner.mapped().locks) : std::vector<Lock>();
    for (const Lock& lock : freed) granted_.remove(tid, lock.keys);
    for (auto [entry, last] = graph_.waiters.equal_range(tid); entry != last;) {
        Waiter& waiter = *entry++->second;
        if (&waiter.table != this) continue;
        freed.push_back(waiter.lock);
        dismiss(waiter, fail(Errc::aborted, "transaction " + text_of(tid) +
                                                " ended while it waited for a lock, by its "
                                                "deadline or its owner"));
    }
    grant_waiters(freed);
}

}  // namespace cinnabar
