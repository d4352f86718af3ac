// The locks of one table that may conflict with a waiting request, the queue of those requests, and
// the detection of deadlocks. All queues of a process share one waits-for graph and its mutex. The
// caller of any other method than lock() holds that mutex.
#pragma once

#include <unistd.h>

#include <chrono>
#include <condition_variable>
#include <functional>
#include <list>
#include <mutex>
#include <unordered_map>
#include <unordered_set>

#include "services/locks/granted_locks.hpp"

namespace cinnabar::services {

class LockQueue {
  public:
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

    explicit LockQueue(std::chrono::milliseconds patience)
        : patience_(patience), graph_(Graph::of_this_process()) {}

    std::unique_lock<std::mutex> lock() const { return std::unique_lock(graph_.mutex); }

    // Grants the lock, or waits for it. It calls `before_wait` first, without the mutex.
    // Errors: aborted.
    Result<void> acquire(const Age& age, bool is_distributed, const Lock& lock,
                         std::unique_lock<std::mutex>& guard,
                         const std::function<void()>& before_wait);
    // Grants the lock, whatever conflicts with it.
    void grant(const Age& age, const Lock& lock);
    // Releases the transaction's locks, and ends its waits.
    void release(const Tid& tid);

    bool covers(const Tid& tid, const Lock& lock) const { return granted_.covers(tid, lock); }
    size_t waiting() const { return queue_.size(); }

  private:
    struct Owner {
        Began began;
        std::vector<Lock> locks;
    };
    // It is on the stack of the waiting thread.
    struct Waiter {
        LockQueue& table;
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
    void grant_waiters();
    void dismiss(Waiter& waiter, Result<void> verdict);
    void abort(Waiter& victim, const std::string& why);
    void break_deadlocks(Waiter& waiter);
    void wait(Waiter& waiter, std::unique_lock<std::mutex>& guard);

    const std::chrono::milliseconds patience_;
    Graph& graph_;
    GrantedLocks granted_;
    std::unordered_map<Tid, Owner> owners_;
    std::list<Waiter*> queue_;
};

}  // namespace cinnabar::services
