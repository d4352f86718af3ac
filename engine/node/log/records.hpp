// The bytes of what a node writes into its stream. engine/doc/internals/COMMIT.md lists them.
#pragma once

#include <array>
#include <optional>
#include <span>
#include <vector>

#include "cinnabar/breadcrumbs.hpp"
#include "cinnabar/result.hpp"
#include "cinnabar/tid.hpp"
#include "commit/protocol.hpp"
#include "format/node_names.hpp"
#include "node/transport_types.hpp"

namespace cinnabar::node {

// In which all records of a node stand.
inline constexpr std::string_view kStream = format::kNodeStream;

// The frame's `kind`. Of the manager's own records:
inline constexpr uint16_t kPrepared = 1;
inline constexpr uint16_t kDecided = 2;
inline constexpr uint16_t kForgotten = 3;
inline constexpr uint16_t kResolved = 4;
inline constexpr uint16_t kWrittenOff = 5;
inline constexpr uint16_t kWithdrawn = 6;
inline constexpr uint16_t kBreadcrumb = 7;  // a metadata record, as the next one: node_log.hpp
inline constexpr uint16_t kAddress = 8;     // the transport's
inline constexpr uint16_t kDropped = 9;
inline constexpr uint16_t kReason = 10;
inline constexpr uint16_t kRegistration = 11;  // A metadata record.
// Of a service's records: its own, below this; or a checkpoint.
inline constexpr uint16_t kKindsEnd = 0xFF00;
inline constexpr uint16_t kLargeCheckpoint = 0xFFFE;  // Its state is in another stream.
inline constexpr uint16_t kCheckpoint = 0xFFFF;
constexpr bool is_checkpoint(uint16_t kind) {
    return kind == kCheckpoint || kind == kLargeCheckpoint;
}

// A Tid: node (48 bits), incarnation (32), sequence (48). Every record of a service begins with
// one.
inline constexpr size_t kTidBytes = 16;
using TidBytes = std::array<std::byte, kTidBytes>;
TidBytes encode(const Tid& tid);
// `bytes` holds at least kTidBytes.
Tid decode_tid(Bytes bytes);

// The manager's records.
uint16_t kind_of(const commit::Record& record);
const Tid& tid_of(const commit::Record& record);
// Returns `undecided` if the record states no outcome.
Outcome outcome_of(const commit::Record& record);
// The result has the memory of `buffer`.
std::vector<std::byte> encode(const commit::Record& record, std::vector<std::byte> buffer = {});
// The same for a Decided record of a commit that needs no acknowledgement.
std::array<std::byte, kTidBytes + 5> encode_commit(const Tid& tid);
// Nothing: no such record was ever written.
std::optional<commit::Record> decode(uint16_t kind, Bytes bytes);

// Of a voter's note of the outcome, which owes nobody anything; or of an operator's decision. A
// withdrawal takes less.
inline constexpr uint64_t kOutcomeBytes = kTidBytes + 21;

// A breadcrumb that outlives the process.
struct Lasting {
    Tid tid;
    BreadcrumbKind kind = BreadcrumbKind::user;
    std::string reclaimer, name;
};
// Where a node was met that no option names.
struct Address {
    NodeId node;
    std::string address;
};
// The decision register in which this node's commits are stored.
struct Registration {
    uint64_t register_id = 0;  // It is 0 until the register has accepted this pool.
    uint64_t writes = 0;       // The register had taken at least so many writes.
    uint64_t own_writes = 0;   // So many of them were this node's.
    uint64_t pool_token = 0;   // Drawn at random. The register knows this pool by it.
    uint32_t since = 0;        // The first incarnation that has decided in the register.
    friend bool operator==(const Registration&, const Registration&) = default;
};
struct Dropped {
    Lsn note;
};
// An operator's, for his decision.
struct GivenReason {
    Tid tid;
    std::string text;
};
std::vector<std::byte> encode(const Lasting& lasting);
std::vector<std::byte> encode(const Address& address);
std::vector<std::byte> encode(const Registration& registration);
std::vector<std::byte> encode(const Dropped& dropped);
std::vector<std::byte> encode(const GivenReason& reason);
std::optional<Lasting> decode_lasting(Bytes bytes);
std::optional<Address> decode_address(Bytes bytes);
std::optional<Registration> decode_registration(Bytes bytes);
std::optional<Dropped> decode_dropped(Bytes bytes);
std::optional<GivenReason> decode_reason(Bytes bytes);

// For a record that cannot be.
Error not_of_a_node(Lsn lsn, const std::string& what);

// A service's checkpoint, behind which its state stands.
struct Checkpoint {
    // Nothing that stands from here on is in the state: records that were carried forward, and what
    // came later. 0: from the checkpoint itself on.
    Lsn rest_from;
    // Nor are records of these, wherever they stand. What they wrote before `from` they have
    // undone.
    struct Open {
        Tid tid;
        Lsn from;
        friend bool operator==(const Open&, const Open&) = default;
    };
    std::vector<Open> open = {};
    Bytes state = {};  // of a checkpoint that was read
};
std::vector<std::byte> encode(const Checkpoint& checkpoint);
std::optional<Checkpoint> decode_checkpoint(Bytes bytes);

// A large checkpoint has this in place of its state, and the record with the state begins with it.
struct StateId {
    Lsn point;  // The end of the node's stream when the checkpoint began.
    uint32_t incarnation = 0;
    Lsn low_water;  // The participant's low-water mark at that time.
    friend bool operator==(const StateId&, const StateId&) = default;
};
inline constexpr size_t kStateIdBytes = 20;
std::vector<std::byte> encode(const StateId& id);
// Reads the beginning of `bytes`.
std::optional<StateId> decode_state_id(Bytes bytes);

}  // namespace cinnabar::node
