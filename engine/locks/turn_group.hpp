// The handlers of one transaction at one node, and the inheritance of their turns.
// handler_turns.hpp explains the rules.
//
// While no two handlers compete, each only lists its turns. After that, all turns are locks in
// LockQueues. The caller guards the group, and also holds LockQueue::lock() where a method says so.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <list>
#include <map>
#include <optional>
#include <variant>
#include <vector>

#include "locks/lock_list.hpp"
#include "locks/lock_queue.hpp"

namespace cinnabar {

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
struct TurnHolder : NestedOwner {
    uint64_t parent = Lineage::kUnknownHandler;
    uint64_t began_us = 0;  // Of the transaction. A retry keeps this time.
    uint64_t name = 0;      // A hash of the handler's name, or 0.
    bool takes_turns = true;
    bool has_asked = false;  // It may hold turns, or wait for one.
    bool is_proxy = false;
    std::atomic<bool> has_begun = false;
    // The nodes that a handler has called, or those that will say when a proxy's handler returns.
    std::vector<NodeId> neighbours = {};
    std::vector<NodeId> keepers = {};  // The nodes that may have a proxy for it.
    std::chrono::steady_clock::time_point probed_at = {};

    LockList locks = {};                   // The turns that are not in a queue.
    std::vector<const void*> tables = {};  // For each lock.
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

    TurnHolder* find(uint64_t id) const;

    void add(const Tid& tid, TurnHolder& handler, NodeId caller);
    // Call release() first.
    void remove(const TurnHolder& holder);
    // A null handler means a thread of the program, which works for one of the handlers.
    Lineage lineage_of_call(TurnHolder* handler, NodeId callee);
    // Returns false if there is no such handler that takes turns.
    bool add_keeper(uint64_t handler, NodeId keeper) const;
    // Returns false if the turn must be asked of queue_for().
    bool try_list(TurnHolder& holder, const void* table, const LockView& lock);

    // These need LockQueue::lock() if has_queues().
    bool has_queues() const { return !queues_.empty(); }
    // Passes its turns to its parent. It takes no more. The caller is the node that has called it.
    void release(TurnHolder& handler, NodeId caller, Sends& sends);
    void on_returned(NodeId from, const HandlerReturned& returned, Sends& sends);
    void drop_proxies();

    // These always need it.
    LockQueue& queue_for(const void* table);
    // Returns false if they have failed before. Later requests that would wait get failure().
    bool fail_waiters(const Error& error);
    const std::optional<Error>& failure() const { return failure_; }
    // Passes the probe on. Returns whether the cycle has been found, here or earlier.
    bool follow(DeadlockProbe probe, NodeId self, Sends& sends) const;

  private:
    TurnHolder* heir_with_id(uint64_t id, const TurnHolder& child, NodeId source);
    TurnHolder* nearest_ancestor(const TurnHolder& holder) const;
    void pass_turns(TurnHolder& holder, TurnHolder* heir, Sends& sends);
    std::vector<LockQueue::Waiter*> waiters() const;
    bool add_awaited(std::vector<uint64_t>& awaited) const;

    Tid tid_;
    std::vector<TurnHolder*> holders_;  // The oldest is first.
    std::list<TurnHolder> proxies_;
    std::map<const void*, LockQueue> queues_;  // By the participant's table.
    uint64_t progress_ = 0;
    std::optional<Error> failure_;
};

}  // namespace cinnabar
