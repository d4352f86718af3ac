#include "cinnabar/locks.hpp"

#include <unistd.h>

#include <atomic>
#include <condition_variable>
#include <list>
#include <mutex>
#include <unordered_map>
#include <unordered_set>
#include <utility>

#include "services/locks/granted_locks.hpp"

namespace cinnabar {

KeyRange KeyRange::with_prefix(std::string_view prefix) {
    std::string limit(prefix);
    while (!limit.empty() && limit.back() == '\xff') limit.pop_back();
    if (limit.empty()) return {std::string(prefix), std::nullopt};
    limit.back() = static_cast<char>(static_cast<unsigned char>(limit.back()) + 1);
    return {std::string(prefix), std::move(limit)};
}

// Everything in a table, and the graph, is guarded by the graph's mutex. The node is never called
// under it.
class LockTable::Table {
  public:
    Table(Enter enter, std::chrono::milliseconds patience)
        : enter_(std::move(enter)), patience_(patience), graph_(Graph::of_this_process()) {}

    Result<Work> acquire(const Tid& tid, const Lock& lock);
    void restore(const Tid& tid, const Lock& lock);
    void release(const Tid& tid);
    std::vector<Lock> held(const Tid& tid, size_t skip) const;
    size_t waiting() const;

  private:
    using Began = std::optional<std::chrono::system_clock::time_point>;

    // Deadlocks are decided by this order, which is the same at all nodes.
    struct Age {
        Began began;
        Tid tid;

        // An unknown age counts against the transaction that would wait.
        bool may_be_younger_than(const Age& other) const {
            return !began || !other.began ||
                   std::tie(began, tid) > std::tie(other.began, other.tid);
        }
    };
    struct Owner {
        Began began;
        std::vector<Lock> locks;
    };
    // It is on the stack of the waiting thread.
    struct Waiter {
        Table& table;
        Age age;
        const Lock& lock;
        bool is_distributed;
        bool skips_queue;
        std::list<Waiter*>::iterator place = {};
        std::optional<Result<void>> verdict = {};  // Set when it leaves the queue.
        std::condition_variable woken = {};
    };
    struct Graph {
        static Graph& of_this_process();

        const pid_t process = ::getpid();
        std::mutex mutex;
        std::unordered_multimap<Tid, Waiter*> waiters;
    };
    // A search of the graph. `path` leads from its start to the last visited transaction.
    struct Search {
        std::vector<Waiter*> path = {};
        std::unordered_set<Tid> seen = {};
    };

    template <class Visit>
    bool any_blocker(const Waiter& waiter, const Visit& visit) const;
    template <class Test>
    bool reaches(Waiter& from, Search& search, const Test& test) const;
    bool is_blocked(const Waiter& waiter) const;
    bool is_awaited(const Tid& tid) const;
    void grant(const Age& age, const Lock& lock);
    void grant_waiters();
    void dismiss(Waiter& waiter, Result<void> verdict);
    void abort(Waiter& victim, const std::string& why);
    void break_deadlocks(Waiter& waiter);
    void wait(Waiter& waiter, std::unique_lock<std::mutex>& guard);

    const Enter enter_;
    const std::chrono::milliseconds patience_;
    Graph& graph_;
    services::GrantedLocks granted_;
    std::unordered_map<Tid, Owner> owners_;
    std::list<Waiter*> queue_;
};

// A child of fork() gets a graph of its own, because a thread of the parent may hold the mutex.
// Graphs are never freed, so tables may be static objects.
LockTable::Table::Graph& LockTable::Table::Graph::of_this_process() {
    static std::atomic<Graph*> current = nullptr;
    Graph* graph = current;
    if (graph != nullptr && graph->process == ::getpid()) return *graph;
    auto fresh = std::make_unique<Graph>();
    return current.compare_exchange_strong(graph, fresh.get()) ? *fresh.release() : *graph;
}

// --- The waits-for graph ------------------------------------------------------------------------

// A request waits for conflicting holders and for conflicting requests before it in the queue.
template <class Visit>
bool LockTable::Table::any_blocker(const Waiter& waiter, const Visit& visit) const {
    const Tid& tid = waiter.age.tid;
    if (granted_.any_conflict(waiter.lock, [&](const Tid& holder) {
            return holder != tid && visit(Age{owners_.at(holder).began, holder});
        }))
        return true;
    if (waiter.skips_queue) return false;
    for (auto place = std::make_reverse_iterator(waiter.place); place != queue_.rend(); ++place) {
        const Waiter& earlier = **place;
        if (earlier.age.tid == tid || !services::conflict(earlier.lock, waiter.lock)) continue;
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
bool LockTable::Table::reaches(Waiter& from, Search& search, const Test& test) const {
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

bool LockTable::Table::is_blocked(const Waiter& waiter) const {
    return any_blocker(waiter, [](const Age&) { return true; });
}

// Queueing such a transaction after the requests that wait for it would be a needless deadlock.
bool LockTable::Table::is_awaited(const Tid& tid) const {
    return !queue_.empty() && owners_.contains(tid) &&
           std::ranges::any_of(queue_, [&](const Waiter* waiter) {
               return granted_.any_conflict(waiter->lock,
                                            [&](const Tid& holder) { return holder == tid; });
           });
}

void LockTable::Table::break_deadlocks(Waiter& waiter) {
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
void LockTable::Table::wait(Waiter& waiter, std::unique_lock<std::mutex>& guard) {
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

void LockTable::Table::grant(const Age& age, const Lock& lock) {
    Owner& owner = owners_[age.tid];
    owner.began = age.began;
    owner.locks.push_back(lock);
    granted_.add(age.tid, lock);
    // If the transaction waits in another thread, its new lock may have closed a cycle.
    const auto [first, last] = graph_.waiters.equal_range(age.tid);
    for (auto other = first; other != last; ++other) other->second->woken.notify_one();
}

void LockTable::Table::grant_waiters() {
    for (auto place = queue_.begin(); place != queue_.end();) {
        Waiter& waiter = **place++;
        if (is_blocked(waiter)) continue;
        dismiss(waiter, {});
        grant(waiter.age, waiter.lock);
    }
}

void LockTable::Table::dismiss(Waiter& waiter, Result<void> verdict) {
    queue_.erase(waiter.place);
    auto entry = graph_.waiters.equal_range(waiter.age.tid).first;
    while (entry->second != &waiter) ++entry;
    graph_.waiters.erase(entry);
    waiter.verdict = std::move(verdict);
    waiter.woken.notify_one();
}

void LockTable::Table::abort(Waiter& victim, const std::string& why) {
    dismiss(victim, fail(Errc::aborted, "transaction " + text_of(victim.age.tid) +
                                            " must abort, and can be retried: " + why));
    grant_waiters();
}

// --- The interface ------------------------------------------------------------------------------

// The request is granted or queued during an enlistment, so release() comes after it. It waits
// without one, because an enlistment delays Service::end and keeps the log from being released.
Result<Work> LockTable::Table::acquire(const Tid& tid, const Lock& lock) {
    if (lock.keys.end && *lock.keys.end < lock.keys.begin)
        return fail(Errc::invalid_argument, "the range of a lock ends before it begins");
    Result<Work> work = enter_(tid);
    if (!work || services::is_empty(lock.keys)) return work;
    const Seniority seniority = work->seniority();

    std::unique_lock guard(graph_.mutex);
    if (granted_.covers(tid, lock)) return work;
    Waiter waiter{
        *this,       {seniority.began, tid}, lock, seniority.is_distributed, is_awaited(tid),
        queue_.end()};
    if (!is_blocked(waiter)) {
        grant(waiter.age, lock);
        return work;
    }
    waiter.place = queue_.insert(queue_.end(), &waiter);
    graph_.waiters.emplace(tid, &waiter);
    guard.unlock();
    { const Work ending = std::move(*work); }
    guard.lock();
    wait(waiter, guard);
    guard.unlock();

    Result<Work> again = enter_(tid);
    if (*waiter.verdict) return again;
    if (again) again->doom();
    return fail(waiter.verdict->error());
}

void LockTable::Table::restore(const Tid& tid, const Lock& lock) {
    std::lock_guard guard(graph_.mutex);
    if (!services::is_empty(lock.keys) && !granted_.covers(tid, lock)) grant({{}, tid}, lock);
}

void LockTable::Table::release(const Tid& tid) {
    std::lock_guard guard(graph_.mutex);
    for (auto place = queue_.begin(); place != queue_.end();)
        if (Waiter& waiter = **place++; waiter.age.tid == tid)
            dismiss(waiter, fail(Errc::aborted, "transaction " + text_of(tid) +
                                                    " ended while it waited for a lock, by its "
                                                    "deadline or an abort"));
    if (const auto owner = owners_.extract(tid))
        for (const Lock& lock : owner.mapped().locks) granted_.remove(tid, lock.keys);
    grant_waiters();
}

std::vector<Lock> LockTable::Table::held(const Tid& tid, size_t skip) const {
    std::lock_guard guard(graph_.mutex);
    const auto owner = owners_.find(tid);
    if (owner == owners_.end() || owner->second.locks.size() <= skip) return {};
    const std::vector<Lock>& locks = owner->second.locks;
    return {locks.begin() + static_cast<ptrdiff_t>(skip), locks.end()};
}

size_t LockTable::Table::waiting() const {
    std::lock_guard guard(graph_.mutex);
    return queue_.size();
}

LockTable::LockTable(Enter enter, std::chrono::milliseconds patience)
    : table_(std::make_unique<Table>(std::move(enter),
                                     std::max(patience, std::chrono::milliseconds(1)))) {}
LockTable::~LockTable() = default;

Result<Work> LockTable::acquire(const Tid& tid, const Lock& lock) {
    return table_->acquire(tid, lock);
}
void LockTable::restore(const Tid& tid, const Lock& lock) {
    table_->restore(tid, lock);
}
void LockTable::release(const Tid& tid) {
    table_->release(tid);
}
std::vector<Lock> LockTable::held(const Tid& tid, size_t skip) const {
    return table_->held(tid, skip);
}
size_t LockTable::waiting() const {
    return table_->waiting();
}

}  // namespace cinnabar
