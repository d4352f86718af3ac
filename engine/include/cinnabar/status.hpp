// What a node knows and has counted, for operators and their monitoring. Plain values of one
// moment; a node asks no other one for them.
#pragma once

#include <array>
#include <chrono>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cinnabar/breadcrumbs.hpp"
#include "cinnabar/tid.hpp"
#include "cinnabar/vote.hpp"

namespace cinnabar {

// Of a transaction at one node.
enum class TransactionState : uint8_t {
    active,      // the node may still give it up
    committing,  // commit was asked for, and votes or the answer are on their way
    prepared,    // It has voted to commit, and expects the outcome.
    in_doubt,    // It has voted, and the coordinator is unreachable or has missed the deadline.
    heuristic,   // an operator has decided, and the coordinator has not said yet
    ended,       // services are being told, or other nodes have not acknowledged
    standing,    // it holds the breadcrumbs of a client, and ends with its session
    mismatch,    // The operator's decision differs from the true outcome. Node::forget ends this.
};
std::string_view name_of(TransactionState state);

struct TransactionStatus {
    struct Member {
        NodeId node;
        Vote vote = Vote::none;
        std::vector<NodeId> callers = {};
        std::vector<NodeId> callees = {};
    };
    struct Awaited {
        NodeId node;
        bool is_reachable = false;
    };
    struct LockWait {
        // The key, or the start of the range, cut after 64 bytes. An address has eight bytes, with
        // the highest first.
        std::string key;
        bool is_exclusive = false;
        std::chrono::steady_clock::time_point since = {};
        // They block this request or one before it. For a handler's turn it is the own Tid.
        std::vector<Tid> holders = {};
    };

    Tid tid;
    TransactionState state = TransactionState::active;
    Outcome outcome = Outcome::undecided;
    Cause cause = {};  // why it has aborted, or can only abort
    NodeId owner = {};
    NodeId coordinator = {};  // 0: not named yet
    NodeId client = {};       // who first called this node for it; 0: nobody in this life
    bool is_orphan = false;   // undecided, and a caller is lost: also by this node's restart
    std::optional<std::chrono::steady_clock::time_point> since = {};  // nothing: an earlier life
    std::string operator_reason = {};             // as long as the log reaches back
    std::vector<Member> members = {};             // this node, and those whose reports it has
    std::vector<Awaited> awaited = {};            // for votes, the outcome, or acknowledgements
    std::vector<std::string> busy_services = {};  // they work, vote or are being told
    std::vector<Breadcrumb> breadcrumbs = {};
    // It voted before the pool was restored from a copy. The original may have received the
    // outcome, so a coordinator that has no record of the transaction may have committed it.
    bool is_restored = false;
    std::vector<LockWait> lock_waits = {};  // Its requests that wait at this node.
};

// A histogram of durations.
struct Durations {
    static constexpr size_t kBounds = 27;
    // The bounds double from a microsecond to about a minute.
    static constexpr std::chrono::microseconds bound(size_t index) {
        return std::chrono::microseconds(int64_t{1} << index);
    }

    uint64_t count = 0;
    std::chrono::duration<double> sum{0};
    std::array<uint64_t, kBounds> at_most = {};  // So many took at most bound(index).
};

// The durable rows of a KeyValueStore, and its snapshots. A checkpoint in progress counts as one.
struct StoreCounters {
    uint64_t rows = 0;
    uint64_t bytes = 0;  // These are the bytes of the keys and the values.
    uint64_t snapshots = 0;
    std::chrono::milliseconds oldest_snapshot{0};  // The time since it was taken or renewed.
};

// Totals are of this life. Each set of keys is fixed and small, so they can be labels of metrics.
struct NodeCounters {
    using Counts = std::map<std::string, uint64_t>;

    bool is_draining = false;
    Counts transactions = {};                      // now, by state
    std::chrono::milliseconds oldest_in_doubt{0};  // its age, within this life
    uint64_t peers = 0;                            // with which there is a session
    uint64_t committed = 0;                        // of those that the node is through with
    uint64_t aborted = 0;                          // also those that it dropped as lost
    uint64_t forces = 0;                           // of the protocol
    uint64_t alarms = 0;
    Counts messages_sent = {};  // "prepare", "voted", ...
    // Sessions, calls and messages: "identity", "stranger", "malformed", "limit", "draining",
    // "overload".
    Counts refused = {};
    Counts breadcrumbs_held = {};  // now, by kind
    Counts breadcrumbs_reclaimed = {};

    // reference/METRICS.md defines these.
    uint64_t lock_requests_waiting = 0;
    Counts deadlocks = {};  // Victims, by their rule: "cycle", "wait_die", "turns" or "timeout".
    uint64_t calls_shed = 0;
    Durations lock_waits = {}, calls = {}, handlers = {}, commits = {};
    std::optional<std::chrono::sys_seconds> certificate_expiry = {};
    std::map<std::string, StoreCounters> stores = {};  // By the name of each KeyValueStore.
};

}  // namespace cinnabar
