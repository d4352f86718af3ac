// The plain values that a node and its transport exchange. This is the only header of the node
// that ipc/core includes, so it must include no other. tests/layering checks both.
#pragma once

#include <algorithm>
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
