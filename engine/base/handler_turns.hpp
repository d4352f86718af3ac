// Orders the handlers that one transaction runs at once at a node.
//
// Locks belong to the transaction, so they do not keep its handlers apart. A handler therefore also
// takes a *turn* on the keys that it locks, and keeps it until it returns. These are the rules of
// nested transactions (Moss, 1981): a handler does not wait for its ancestors, which are the
// handlers whose calls led to it, and its turns pass to its nearest ancestor at this node.
//
// A cycle of waits at one node is found at once. One through other nodes, or through a mutex of the
// program, is suspected when no handler has returned for some time. Either dooms the transaction,
// and the node remembers that for its retry.
//
// Any thread may call any method. A shard's mutex is never held during a call of the node.
#pragma once

#include <algorithm>
#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <deque>
#include <list>
#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/granted_locks.hpp"
#include "base/lock_list.hpp"
#include "base/shards.hpp"
#include "base/tid_map.hpp"

namespace cinnabar {

// The handlers that led to a call. It travels with the call.
struct Lineage {
    // It stands for one of several handlers, when a thread of the program has called for it.
    static constexpr uint64_t kUnknownHandler = 0;
    static constexpr size_t kAncestorsMax = 1024;

    std::vector<uint64_t> ancestors = {};
    // False if some are unknown, because the call came by way of a node of release 0.3.0 or older.
    bool is_complete = true;

    bool contains(uint64_t handler) const;
    void add(uint64_t handler);
};

class HandlerTurns {
  public:
    class Handler;
    // What the node knows of a transaction.
    class Transactions {
      public:
        virtual bool is_undecided(const Tid& tid) const = 0;
        virtual std::chrono::milliseconds time_left(const Tid& tid) const = 0;
        virtual bool has_open_calls(const Tid& tid) const = 0;
        virtual void doom(const Tid& tid) const = 0;
        virtual ~Transactions() = default;
    };

    explicit HandlerTurns(const Transactions& transactions) : transactions_(transactions) {}

    // Returns the lineage of a call that this thread makes. A thread that runs no handler is the
    // owner's, or else works for one of the transaction's handlers.
    Lineage lineage_of_call(const Tid& tid, NodeId callee, bool is_owned_here);

  private:
    // It is on the stack of the waiting thread.
    struct Waiter {
        Handler& handler;
        const void* table;
        const Lock& lock;
        std::optional<Result<void>> verdict = {};  // It is set when the waiter leaves the list.
        std::condition_variable woken = {};
    };
    // The running handlers of one transaction.
    struct Group {
        std::vector<Handler*> running;  // The oldest is first.
        std::list<Waiter*> waiters;
        // The turns by table. Those of a handler that runs alone are only in its own list.
        std::map<const void*, GrantedLocks<Handler*>> granted;
        uint64_t ended = 0;  // The number of handlers that have returned.

        void clear();
        template <class Visit>
        bool any_blocker(const Waiter& waiter, const Visit& visit) const;
        std::vector<const Handler*> awaited_by(const Waiter& waiter) const;
        Lineage lineage_of_unknown_handler(NodeId callee);
        void grant_waiters();
        template <class Test>
        void dismiss(const Test& test, const Result<void>& verdict);
    };
    struct Shard {
        std::mutex mutex;
        TidMap<Group> groups;
    };

    // What has happened to the earlier attempts at a transaction.
    struct History {
        uint64_t began_us = 0;  // A retry keeps this time.
        unsigned deadlocks = 0;
        bool runs_serially = false;
    };

    History history_of(uint64_t began_us);
    void note_deadlock(const History& history, uint64_t began_us, bool is_local);

    const Transactions& transactions_;
    Sharded<Shard> shards_;
    std::mutex deadlocked_mutex_;
    std::deque<History> deadlocked_;  // The last few transactions whose handlers had a deadlock.
    std::atomic<bool> has_any_deadlocked_ = false;
};

// A handler, from the start of its call until end() or the destructor.
class HandlerTurns::Handler {
  public:
    struct Call {
        Tid tid;
        uint64_t id = 0;  // It is unique within the transaction.
        NodeId caller = {};
        uint64_t began_us = 0;
        Lineage lineage = {};
        bool takes_turns = true;
    };

    Handler(HandlerTurns& turns, Call call);
    Handler(const Handler&) = delete;
    ~Handler();
    // It passes its turns on. After this call the object may outlive its HandlerTurns.
    void end();

    // Makes the calling thread work for this handler, until it attaches another one or destroys
    // this one. No other thread may destroy it meanwhile. In a retry after a deadlock, it waits
    // until the other handlers have returned. Errors: as take_turn().
    Result<void> attach();
    // Returns null unless the calling thread works for a handler of this transaction.
    static Handler* current(const Tid& tid) {
        Handler* const handler = of_this_thread;
        return handler != nullptr && handler->call_.tid == tid && !handler->has_ended_ ? handler
                                                                                       : nullptr;
    }

    // Waits until no other handler has a conflicting turn on the keys of this table. The range is
    // not empty. Hold no Work, and no mutex that another handler needs.
    // Errors: aborted (the handlers cannot be ordered, or the transaction has ended).
    Result<void> take_turn(const void* table, const LockView& lock);
    // The same, but returns false where that would wait.
    bool try_take_turn(const void* table, const LockView& lock);
    // Passes its turns on, and takes no more.
    void give_up_turns();

  private:
    friend class HandlerTurns;
    using Guard = std::unique_lock<std::mutex>;

    bool descends_from(const Handler& other) const {
        return call_.lineage.contains(other.call_.id);
    }
    bool has_called(NodeId node) const { return std::ranges::count(callees_, node) != 0; }
    // The caller of these holds the shard's mutex.
    std::optional<std::chrono::milliseconds> patience_with(const Handler& awaited) const;
    void wait(Waiter& waiter, Guard& guard);
    void abort(const std::string& why, Guard& guard);
    bool try_grant(const void* table, const LockView& lock);
    void add_turn(const void* table, const LockView& lock);
    void index_turns();
    void release_turns();
    Handler* find_heir() const;
    Lineage lineage_of_call(NodeId callee);

    static constinit thread_local Handler* of_this_thread;

    HandlerTurns& turns_;
    Shard& shard_;
    Call call_;
    const History history_;
    std::atomic<bool> has_begun_ = false, has_ended_ = false;
    // The shard's mutex guards the rest.
    Group* group_ = nullptr;
    LockList locks_;
    std::vector<const void*> tables_;  // For each lock.
    size_t indexed_ = 0;               // So many of the locks are in Group::granted.
    std::vector<NodeId> callees_;
};

}  // namespace cinnabar
