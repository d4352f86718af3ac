// The plain values that a node and its transport exchange. This is the only header of the node
// that ipc/core includes, so it must include no other. tests/layering checks both.
#pragma once

#include <algorithm>
#include <array>
#include <chrono>
#include <cstdint>
#include <vector>

#include "cinnabar/tid.hpp"
#include "commit/protocol.hpp"
#include "locks/occupied_thread.hpp"

namespace cinnabar::node {

// The longest name, address or reason that the manager's records can hold.
inline constexpr size_t kNameBytesMax = 1024;

// What a transport carries with a call to another node.
struct Call {
    commit::CallTag tag;
    std::chrono::milliseconds time_left{0};  // Until the transaction's deadline.
    uint64_t key = 0;
    uint64_t began_us = 0;       // See Branch::began_us.
    bool is_owned_here = false;  // This is for the caller, and is not carried.
    bool has_conflicts = false;  // See CallNeighbours.
    // The same as `time_left`, on this node's clock. It is not carried.
    std::chrono::steady_clock::time_point deadline = {};
    OccupiedThreads occupied = {};
    std::chrono::milliseconds timeout{0};  // Until the caller gives up, or 0 if that is unknown.
};

// A timeout that has passed already is still known.
inline std::chrono::milliseconds timeout_of(std::chrono::nanoseconds time_left) {
    return std::max(std::chrono::ceil<std::chrono::milliseconds>(time_left),
                    std::chrono::milliseconds(1));
}

struct OutgoingMessage {
    NodeId to;
    commit::Message message;
    uint64_t key = 0;
};

// Where participants are called. A thread that must not block chooses `elsewhere`. With
// `without_waiting` they are called in this thread, but a force may be shared (force_queue.hpp).
enum class Services : uint8_t { in_this_thread, elsewhere, without_waiting };

// Why a session, a call or a message was refused. kRefusedNames has the same order.
enum class Refused : uint8_t { identity, stranger, malformed, limit, draining, overload };

// A *run* is one process on a pool. Its id has the incarnation in the high half, and a random
// number in the low one, because a pool that was rolled back uses its incarnations again.
constexpr uint64_t make_run_id(uint32_t incarnation, uint32_t random) {
    return uint64_t{incarnation} << 32 | random;
}
constexpr uint32_t incarnation_of_run(uint64_t id) {
    return static_cast<uint32_t>(id >> 32);
}

struct PoolRun {
    uint64_t id = 0;
    Lsn end = {};  // Where the next open found the end of the log, or 0 if that is unknown.
    friend bool operator==(const PoolRun&, const PoolRun&) = default;
};
// The last runs of a pool that have met another node, newest first, and then empty ones.
using PoolRuns = std::array<PoolRun, 16>;

// What a node knows of a peer's pool; see KnownPools.
struct KnownPool {
    uint64_t id = 0;            // As NodePool::short_id, or 0 if it is unknown.
    uint32_t restored = 0;      // As NodePool::restored.
    uint64_t run = 0;           // The last run that is known to be durable in its log, or 0.
    Lsn durable = {};           // That run has made the log durable at least so far.
    uint64_t last_process = 0;  // The run that was accepted last. It is `run` or a later one.
    friend bool operator==(const KnownPool&, const KnownPool&) = default;
};

// What a witness knows of a restored node's commits; see RestoreCheck.
struct RestoreEvidence {
    std::vector<Tid> commits = {};  // The newest of the shared ones, in the order of its log.
    bool is_complete = false;       // There has never been another.
};

// The restored node's answer.
struct RestoreFinding {
    std::vector<Tid> missing = {};
    bool may_lack_others = false;  // Neither log names them any more.
    // The copy has released its records, so it may in fact contain some of the missing ones.
    bool is_uncertain = false;
};

}  // namespace cinnabar::node
