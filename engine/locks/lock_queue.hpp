// The locks of one table that may conflict with a waiting request, the queue of those requests, and
// the detection of deadlocks within a process. All queues of a process share one waits-for graph
// and its mutex. The caller of any other method than lock() holds that mutex.
//
// The requests for the same keys form a *line*. Requests are granted in the order of their arrival,
// across lines too. The cost of an arrival or a release hardly grows with the length of a line.
// Nor does the cost of a request for a range grow with the number of locks within it.
//
// One exception keeps chains of waits short, as in contention-aware scheduling (Tian and others,
// 2018): a freed lock goes first to a transaction that holds a contended one. The first of a line
// lets only a few others pass like that.
//
// The turns of handlers (handler_turns.hpp) are locks in such tables too. They skip the queue,
// because a call must not wait for a request that waits for its caller.
#pragma once

#include <chrono>
#include <functional>
#include <list>
#include <map>
#include <mutex>
#include <span>
#include <unordered_map>
#include <unordered_set>

#include "base/spinning_mutex.hpp"
#include "locks/granted_locks.hpp"
#include "locks/held_locks.hpp"
#include "locks/lock_owner.hpp"
#include "locks/lock_probe.hpp"
#include "wait/completion.hpp"

namespace cinnabar {

class LockQueue {
  public:
    using Age = TransactionAge;
    struct Line;
    struct Waiter;

    // It is told of the new edges of the graph, under the mutex, and does not change the queue.
    class Observer {
      public:
        virtual void on_wait(Waiter& waiter) = 0;
        virtual void on_verdict(Waiter& waiter) = 0;
        virtual void on_local_deadlock() = 0;
        virtual void on_new_holder(const Age& holder) = 0;
        virtual ~Observer() = default;
    };
    // A request. Its owner keeps it until it has its verdict.
    struct Waiter {
        LockQueue& table;
        Age age;
        const Lock& lock;
        Observer* observer;                        // It may be null.
        std::function<void()> wake;                // It is called under the mutex.
        std::optional<Result<void>> verdict = {};  // Set when it leaves the queue.
        bool blocks_thread = false;
        const NestedOwner* handler = nullptr;  // It is set if the lock is a turn.

        bool skips_queue = false;
        uint64_t arrival = 0;
        int times_passed = 0;
        Line* line = nullptr;  // Null until it is in the queue.
        std::list<Waiter*>::iterator place = {};
        bool may_be_in_cycle = false;  // Otherwise the graph need not be searched.

        OwnerId owner() const { return {age.tid, handler}; }
    };
    struct Line {
        std::list<Waiter*> waiters;  // The oldest is first. A line is never empty.
        size_t skipping = 0;         // So many of them skip the queue.
        std::map<uint64_t, const Waiter*> shared, exclusive;  // The same ones, by their arrival.
        std::map<uint64_t, Waiter*> preferred;
    };
    struct Graph {
        static Graph& of_this_process();

        std::unordered_multimap<Tid, Waiter*> waiters;
        std::unordered_set<const LockQueue*> tables;  // Those that have waiters.
    };

    // A simulation passes a graph for each of its nodes.
    explicit LockQueue(std::chrono::milliseconds patience, Graph& graph = Graph::of_this_process())
        : patience_(patience), graph_(graph) {}

    // A thread that was woken under the mutex would take the core, and then wait for the mutex.
    class Mutex {
      public:
        void lock() { mutex_.lock(); }
        void unlock();
        // These are woken after the next unlock.
        Wakeups& sleepers() { return sleepers_; }

      private:
        SpinningMutex mutex_;
        Wakeups sleepers_;
    };
    static Mutex& mutex();
    using Guard = std::unique_lock<Mutex>;
    static Guard lock() { return Guard(mutex()); }

    // Grants the lock and returns true if nothing blocks it.
    bool try_acquire(Waiter& waiter);
    // Call it right after try_acquire() has failed. No allocation in it may throw.
    void enqueue(Waiter& waiter);
    // Call one of these for a request in the queue: at first, and whenever it is woken without a
    // verdict. The first returns the requests of a cycle, and the second aborts the youngest.
    static std::vector<Waiter*> cycle_through(Waiter& waiter);
    static void break_deadlocks(Waiter& waiter);
    // Returns the other transactions whose locks block the request, or a request before it that it
    // must wait for. It is granted only after all of them have ended, unless a request leaves.
    std::vector<Age> holders_for(const Waiter& waiter) const;
    // The same for all these requests together, and with their own transactions.
    std::vector<Age> holders_for_any(std::span<const Waiter* const> waiters) const;
    // Returns the handlers whose turns block a request for a turn.
    std::vector<uint64_t> handlers_for(const Waiter& waiter) const;
    std::vector<Waiter*> waiters_of(const Tid& tid) const;
    // The request's transaction holds a contended lock. It grants nothing.
    static void prefer(Waiter& waiter);
    // Ends the request as the victim of a deadlock.
    void abort(Waiter& victim, const std::string& why);
    // Ends the request with this error.
    void withdraw(Waiter& waiter, const Error& error);
    std::chrono::milliseconds patience() const { return patience_; }
    // Grants the lock, whatever conflicts with it.
    void grant(const Age& age, const Lock& lock, const NestedOwner* handler = nullptr);
    // Releases the transaction's locks, and ends its waits.
    void release(const Tid& tid);
    // Passes a handler's turns to its heir, if it has one. Its own waits end with success.
    void pass_on(const OwnerId& handler, const NestedOwner* heir);

    bool covers(const OwnerId& owner, const Lock& lock) const {
        return granted_.covers(owner, lock);
    }
    size_t waiting() const { return waiting_; }

  private:
    struct Owner {
        Age age;
        HeldLocks locks;
    };
    struct ByKeys {
        using is_transparent = void;  // NOLINT(readability-identifier-naming)
        bool operator()(const KeyRange& one, const KeyRange& other) const {
            return std::tie(one.begin, one.end) < std::tie(other.begin, other.end);
        }
        bool operator()(const KeyRange& one, const std::string& key) const {
            return one.begin < key;
        }
    };
    using Lines = std::map<KeyRange, Line, ByKeys>;
    // A search of the graph. `path` leads from its start to the last visited owner.
    struct Search {
        std::vector<Waiter*> path = {};
        std::unordered_set<OwnerId, OwnerId::Hash> seen = {};
    };

    Lines& lines_for(const KeyRange& keys);
    template <class Visit>
    bool any_line(const KeyRange& keys, const Visit& visit) const;
    template <class Visit>
    bool any_holder(const Lock& lock, const Visit& visit) const;
    template <class Visit>
    bool any_blocker(const Waiter& waiter, const Visit& visit) const;
    bool reaches(Waiter& from, Search& search, const OwnerId& goal) const;
    bool is_blocked(const Waiter& waiter) const;
    bool is_awaited(const Tid& tid) const;
    std::vector<Lock> take_locks_of(const OwnerId& id);
    void grant_waiters(std::span<const Lock> freed);
    void grant_in(const Line& line);
    Waiter& choose_for_turn_of(Waiter& next) const;
    void dismiss(Waiter& waiter, Result<void> verdict);

    const std::chrono::milliseconds patience_;
    Graph& graph_;
    GrantedLocks<OwnerId> granted_;
    std::unordered_map<OwnerId, Owner, OwnerId::Hash> owners_;
    Lines key_lines_, range_lines_;  // The first are for single keys.
    size_t waiting_ = 0;
    uint64_t arrivals_ = 0;
};

}  // namespace cinnabar
