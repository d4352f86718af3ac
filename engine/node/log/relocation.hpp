// Relocation of live records. A long transaction would hold the log from its first record on, so
// its records are copied to the end of the log before a low-water mark advances. A record keeps its
// origin, the LSN at which it was first written, and is named by it.
//
// The caller holds the node's whole mutex, so that no outcome is logged before the copies are.
#pragma once

#include <cstdint>
#include <span>

#include "node/log/node_pool.hpp"

namespace cinnabar::node {

// A record of the manager that recovery needs.
struct LiveRecord {
    Lsn origin;
    uint64_t payload_bytes = 0;
};

// The functions below return this as the lowest LSN of no records.
inline constexpr Lsn kNoLsn{UINT64_MAX};

// An estimate of the log space that a copy of a record takes.
inline uint64_t copy_bytes(uint64_t payload_bytes) {
    return payload_bytes + 128;
}

// True if copies of this size leave at least half of the unreserved space free.
bool has_space_for_copies(const NodePool& pool, uint64_t bytes);

// The middle of the log. Records above it can stay, which keeps the number of copies low.
Lsn middle_of(const Stream& stream);

// Returns the lowest LSN at which one of these records is stored now.
Result<Lsn> lowest_location(const Stream& stream, std::span<const Lsn> origins);

// Copies the records that are stored below `release_to` to the end of the log, in their original
// order. Returns the lowest LSN at which one of the records is stored afterwards. In a full log, a
// small amount may go into reserved space if that frees the oldest segment.
// Errors: full (there is no space for the copies, or they would free nothing); as
// Stream::carry_forward.
Result<Lsn> relocate(NodePool& pool, std::span<const Lsn> origins, uint64_t bytes, Lsn release_to);

// The same for records that do not depend on each other. In a full log it copies only those of the
// oldest segment, and it is no error if it can copy none.
Result<Lsn> relocate_independent(NodePool& pool, std::span<const LiveRecord> records);

}  // namespace cinnabar::node
