#include "services/locks/lock_queue.hpp"

#include <atomic>
#include <utility>

#include "base/blocking.hpp"
#include "base/check.hpp"

namespace cinnabar::services {

// A child of fork() gets a graph of its own, because a thread of the parent may hold the mutex.
// Graphs are never freed, so tables may be static objects.
LockQueue::Graph& LockQueue::Graph::of_this_process() {
    static std::atomic<Graph*> current = nullptr;
    Graph* graph = current;
    if (graph != nullptr && graph->process == ::getpid()) return *graph;
    auto fresh = std::make_unique<Graph>();
    return current.compare_exchange_strong(graph, fresh.get()) ? *fresh.release() : *graph;
}

// --- The waits-for graph ------------------------------------------------------------------------

// A request waits for conflicting holders and for conflicting requests before it in the queue.
template <class Visit>
bool LockQueue::any_blocker(const Waiter& waiter, const Visit& visit) const {
    const Tid& tid = waiter.age.tid;
    if (granted_.any_conflict(waiter.lock, [&](const Tid& holder) {
            return holder != tid && visit(Age{owners_.at(holder).began, holder});
        }))
        return true;
    if (waiter.skips_queue) return false;
    for (auto place = std::make_reverse_iterator(waiter.place); place != queue_.rend(); ++place) {
        const Waiter& earlier = **place;
        if (earlier.age.tid == tid || !conflict(earlier.lock, waiter.lock)) continue;
        if (visit(earlier.age)) return true;
        // That request leads to all earlier ones, so a queue for one key has a linear number of
        // edges.
        if (!earlier.skips_queue && earlier.lock.mode == LockMode::exclusive &&
            earlier.lock.keys == waiter.lock.keys)
            break;
    }
    return false;
}

// Returns whether `from` waits, directly or not, for a transaction that passes the test.
template <class Test>
bool LockQueue::reaches(Waiter& from, Search& search, const Test& test) const {
    search.path.push_back(&from);
    const bool is_found = from.table.any_blocker(from, [&](const Age& blocker) {
        if (test(blocker)) return true;
        if (!search.seen.insert(blocker.tid).second) return false;
        const auto [first, last] = graph_.waiters.equal_range(blocker.tid);
        return std::any_of(first, last,
                           [&](const auto& next) { return reaches(*next.second, search, test); });
    });
    if (!is_found) search.path.pop_back();
    return is_found;
}

bool LockQueue::is_blocked(const Waiter& waiter) const {
    return any_blocker(waiter, [](const Age&) { return true; });
}

// Queueing such a transaction after the requests that wait for it would be a needless deadlock.
bool LockQueue::is_awaited(const Tid& tid) const {
    return !queue_.empty() && owners_.contains(tid) &&
           std::ranges::any_of(queue_, [&](const Waiter* waiter) {
               return granted_.any_conflict(waiter->lock,
                                            [&](const Tid& holder) { return holder == tid; });
           });
}

void LockQueue::break_deadlocks(Waiter& waiter) {
    while (!waiter.verdict) {
        Search cycle;
        if (!reaches(waiter, cycle, [&](const Age& age) { return age.tid == waiter.age.tid; }))
            return;
        Waiter* victim = &waiter;
        std::string members;
        for (Waiter* member : cycle.path) {
            if (member->age.may_be_younger_than(victim->age)) victim = member;
            members += (members.empty() ? "" : ", ") + text_of(member->age.tid);
        }
        victim->table.abort(*victim, "it is the youngest in a deadlock of " + members);
    }
}

// Every cycle through several nodes has a distributed transaction that waits for an older one,
// perhaps by way of local ones. The test is repeated, because such a path can form later.
void LockQueue::wait(Waiter& waiter, std::unique_lock<std::mutex>& guard) {
    announce_blocking();
    for (break_deadlocks(waiter); !waiter.verdict; break_deadlocks(waiter)) {
        if (!waiter.is_distributed) {
            waiter.woken.wait(guard);
            continue;
        }
        if (waiter.woken.wait_for(guard, patience_) != std::cv_status::timeout || waiter.verdict)
            continue;
        Search search;
        Tid older;
        if (reaches(waiter, search, [&](const Age& age) {
                older = age.tid;
                return waiter.age.may_be_younger_than(age);
            }))
            abort(waiter, "it spans nodes and waited for a lock of the older transaction " +
                              text_of(older) + ", which may be a deadlock");
    }
}

// --- Granting and refusing ----------------------------------------------------------------------

void LockQueue::grant(const Age& age, const Lock& lock) {
    Owner& owner = owners_[age.tid];
    owner.began = age.began;
    owner.locks.push_back(lock);
    granted_.add(age.tid, lock);
    // If the transaction waits in another thread, its new lock may have closed a cycle.
    const auto [first, last] = graph_.waiters.equal_range(age.tid);
    for (auto other = first; other != last; ++other) other->second->woken.notify_one();
}

void LockQueue::grant_waiters() {
    for (auto place = queue_.begin(); place != queue_.end();) {
        Waiter& waiter = **place++;
        if (is_blocked(waiter)) continue;
        dismiss(waiter, {});
        grant(waiter.age, waiter.lock);
    }
}

void LockQueue::dismiss(Waiter& waiter, Result<void> verdict) {
    CNB_CHECK(!waiter.verdict, {"transaction", waiter.age.tid.sequence});
    queue_.erase(waiter.place);
    auto entry = graph_.waiters.equal_range(waiter.age.tid).first;
    while (entry->second != &waiter) ++entry;
    graph_.waiters.erase(entry);
    waiter.verdict = std::move(verdict);
    waiter.woken.notify_one();
}

void LockQueue::abort(Waiter& victim, const std::string& why) {
    dismiss(victim, fail(Errc::aborted, "transaction " + text_of(victim.age.tid) +
                                            " must abort, and can be retried: " + why));
    grant_waiters();
}

// --- The interface ------------------------------------------------------------------------------

Result<void> LockQueue::acquire(const Age& age, bool is_distributed, const Lock& lock,
                                std::unique_lock<std::mutex>& guard,
                                const std::function<void()>& before_wait) {
    CNB_CHECK(guard.mutex() == &graph_.mutex && guard.owns_lock());
    Waiter waiter{*this, age, lock, is_distributed, is_awaited(age.tid), queue_.end()};
    if (!is_blocked(waiter)) {
        grant(age, lock);
        return {};
    }
    waiter.place = queue_.insert(queue_.end(), &waiter);
    graph_.waiters.emplace(age.tid, &waiter);
    guard.unlock();
    before_wait();
    guard.lock();
    wait(waiter, guard);
    return std::move(waiter.verdict).value();
}

void LockQueue::release(const Tid& tid) {
    for (auto place = queue_.begin(); place != queue_.end();)
        if (Waiter& waiter = **place++; waiter.age.tid == tid)
            dismiss(waiter, fail(Errc::aborted, "transaction " + text_of(tid) +
                                                    " ended while it waited for a lock, by its "
                                                    "deadline or an abort"));
    if (const auto owner = owners_.extract(tid))
        for (const Lock& lock : owner.mapped().locks) granted_.remove(tid, lock.keys);
    grant_waiters();
}

}  // namespace cinnabar::services
