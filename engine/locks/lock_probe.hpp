// The one message with which nodes search for a deadlock of transactions (edge_chaser.hpp).
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <tuple>
#include <vector>

#include "cinnabar/tid.hpp"
#include "locks/occupied_thread.hpp"

namespace cinnabar {

// Deadlocks are decided by this order, which is the same at all nodes.
struct TransactionAge {
    std::optional<std::chrono::system_clock::time_point> began;
    Tid tid;

    // An unknown age counts against the transaction that would wait.
    bool may_be_younger_than(const TransactionAge& other) const {
        return !began || !other.began || std::tie(began, tid) > std::tie(other.began, other.tid);
    }
    friend bool operator==(const TransactionAge&, const TransactionAge&) = default;
};

struct LockProbe {
    static constexpr size_t kStepsMax = 128;

    // These are also the numbers on the wire.
    enum class Kind : uint8_t {
        search_callee,  // Find out where the last step's transaction waits.
        search_caller,  // The same at a node that must know the transaction.
        confirm,        // The path is a cycle. Check its waits on the way back.
        stale,          // One of them has ended. Tell the first node.
        abort,          // All were confirmed. Go forward to the victim.
        lost,           // The last step's transaction cannot be followed. Tell the first node.
        idle,           // It is idle at the last step's node (wait_die.hpp). Tell the first node.
    };
    // The search has looked for one transaction at one node.
    struct Step {
        NodeId node;
        TransactionAge age;
        // This request waits for the next step's transaction. If it is 0, the next step has the
        // same transaction at another node.
        uint64_t request = 0;
        friend bool operator==(const Step&, const Step&) = default;
    };

    Kind kind = Kind::search_callee;
    uint64_t search = 0;
    std::vector<Step> path = {};
    size_t position = 0;  // The receiver's step.
    // Release 0.5.0 refuses the kind `idle`, and drops this flag from a search that it passes on.
    bool asks_for_idle = false;
    std::chrono::milliseconds idle_for{0};

    friend bool operator==(const LockProbe&, const LockProbe&) = default;
};

// A search has come back from a transaction that is lost or idle.
struct SearchReport {
    Tid holder;  // The search began with it. It is the one that was found, or waits for that.
    Tid found;
    NodeId node;            // It was found there.
    TransactionAge oldest;  // On the way there.
};

// What a node knows of a transaction's call graph.
struct CallNeighbours {
    enum class State : uint8_t {
        unknown,
        active,
        opaque,  // It is in doubt, or may wait for something that no probe can follow.
        ended,   // Its locks are being released.
    };
    State state = State::unknown;
    std::vector<NodeId> callers = {}, callees = {};
    bool has_conflicts = false;  // It has waited for a lock, or has been waited for.

    bool is_distributed() const {
        return state == State::opaque || !callers.empty() || !callees.empty();
    }
};

}  // namespace cinnabar
