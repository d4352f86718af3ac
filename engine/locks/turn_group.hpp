// The turns of one transaction at one node: who holds them, who waits, and who inherits them.
// handler_turns.hpp explains the rules. The caller provides the locking.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <functional>
#include <list>
#include <map>
#include <optional>
#include <variant>
#include <vector>

#include "locks/granted_locks.hpp"
#include "locks/lock_list.hpp"

namespace cinnabar {

// The handlers that led to a call. It travels with the call.
struct Lineage {
    // It stands for one of several handlers, when a thread of the program has called for it.
    static constexpr uint64_t kUnknownHandler = 0;
    static constexpr size_t kAncestorsMax = 1024;

    std::vector<uint64_t> ancestors = {};  // The parent is last.
    // False if some are unknown, because the call came by way of a node of release 0.3.0 or older.
    bool is_complete = true;

    bool contains(uint64_t handler) const;
    void add(uint64_t handler);
    uint64_t parent() const { return ancestors.empty() ? kUnknownHandler : ancestors.back(); }
};

// Tells a node that keeps turns for a handler that it has returned.
struct HandlerReturned {
    uint64_t handler = 0;
    uint64_t heir = Lineage::kUnknownHandler;  // Without one, the turns end.
};
// Follows the waits that begin at one handler from node to node (Chandy, Misra and Haas, 1983).
struct DeadlockProbe {
    // The first handler waits for the others. There is a cycle if any of them waits for the first.
    std::vector<uint64_t> awaited;
    std::vector<NodeId> informed = {};  // These nodes have been sent the same handlers.
    bool has_found_cycle = false;  // It then travels once more, to tell the nodes of the cycle.
};
using TurnMessage = std::variant<HandlerReturned, DeadlockProbe>;

// A handler at this node, or a *proxy*, which keeps the turns of a handler at another node.
struct TurnHolder {
    uint64_t id = 0;
    Lineage lineage = {};
    uint64_t parent = Lineage::kUnknownHandler;
    uint64_t began_us = 0;  // Of the transaction. A retry keeps this time.
    uint64_t name = 0;      // A hash of the handler's name, or 0.
    bool takes_turns = true;
    bool is_proxy = false;
    std::atomic<bool> has_begun = false;
    // The nodes that a handler has called, or those that will say when a proxy's handler returns.
    std::vector<NodeId> neighbours = {};
    std::vector<NodeId> keepers = {};  // The nodes that may have a proxy for it.
    std::chrono::steady_clock::time_point probed_at = {};

    LockList locks = {};
    std::vector<const void*> tables = {};  // For each lock.
    size_t indexed = 0;                    // So many of the locks are in the group's index.

    bool descends_from(const TurnHolder& other) const { return lineage.contains(other.id); }
};

// It belongs to the waiting thread, or to a wait without one.
struct TurnWaiter {
    TurnHolder& holder;
    const void* table;
    const Lock& lock;
    std::optional<Result<void>> verdict = {};  // It is set when the waiter leaves the group.
    std::function<void()> on_verdict = [] {};
};

class TurnGroup {
  public:
    struct Send {
        NodeId to;
        TurnMessage message;
    };
    using Sends = std::vector<Send>;

    void clear();
    bool empty() const { return holders_.empty(); }
    bool has_proxies() const { return !proxies_.empty(); }
    // It grows whenever a holder has gone.
    uint64_t progress() const { return progress_; }
    uint64_t began_us() const { return holders_.front()->began_us; }

    void add(TurnHolder& handler, NodeId caller);
    // Passes its turns to its parent. It takes no more. The caller is the node that has called it.
    void release(TurnHolder& handler, NodeId caller, Sends& sends);
    // Call release() first.
    void remove(const TurnHolder& holder);
    // A null handler means a thread of the program, which works for one of the handlers.
    Lineage lineage_of_call(TurnHolder* handler, NodeId callee);

    bool try_grant(TurnHolder& holder, const void* table, const LockView& lock);
    void enqueue(TurnWaiter& waiter);
    void withdraw(const TurnWaiter& waiter, const Error& error);
    // Later waiters fail too, at once.
    void fail_waiters(const Error& error);
    std::vector<TurnHolder*> blockers_of(const TurnWaiter& waiter) const;
    bool waits_for_itself(const TurnWaiter& waiter) const;

    // Returns false if there is no such handler that takes turns.
    bool add_keeper(uint64_t handler, NodeId keeper);
    void on_returned(NodeId from, const HandlerReturned& returned, Sends& sends);
    void drop_proxies();
    bool knows(uint64_t handler) const { return find(handler) != nullptr; }
    // Passes the probe on. Returns whether the cycle has been found, here or earlier.
    bool follow(DeadlockProbe probe, NodeId self, Sends& sends) const;

  private:
    TurnHolder* find(uint64_t id) const;
    TurnHolder* heir_with_id(uint64_t id, const TurnHolder& child, NodeId source);
    TurnHolder* nearest_ancestor(const TurnHolder& holder) const;
    void pass_turns(TurnHolder& holder, TurnHolder* heir, Sends& sends);
    void index_turns(TurnHolder& holder);
    void grant_waiters();
    bool add_awaited(std::vector<uint64_t>& awaited) const;
    template <class Visit>
    bool any_blocker(const TurnWaiter& waiter, const Visit& visit) const;
    template <class Test>
    void dismiss(const Test& test, const Result<void>& verdict);

    std::vector<TurnHolder*> holders_;  // The oldest is first.
    std::list<TurnHolder> proxies_;
    std::list<TurnWaiter*> waiters_;
    // The turns by table. Those of a holder that is alone may be only in its own list.
    std::map<const void*, GrantedLocks<TurnHolder*>> granted_;
    uint64_t progress_ = 0;
    std::optional<Error> failure_;
};

}  // namespace cinnabar
