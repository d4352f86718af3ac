// Decides whether a batch fits the pool, and how many segments must be free before it is written.
//
// Only the oldest segment can be released, after its live items have been relocated. That keeps the
// order of the records and makes none longer, so a run of relocations needs few more segments than
// it frees. A reserve covers those. No batch takes segments from it.
//
// A record has at most a quarter of a segment or is split, so segments are at least three quarters
// full. Entries are admitted up to half of the pool. Relocating everything therefore always makes
// room for the batch, and for the changes that add no live bytes.
//
// An open and a copy read all that is not released. So compacted segments are released soon, even
// if the pool has room.
#pragma once

#include "raft/batch.hpp"

namespace cinnabar::raft {

struct SegmentsWanted {
    uint64_t batch = 0;    // The batch may take so many.
    uint64_t reserve = 0;  // So many must stay free.
    uint64_t usual = 0;    // With fewer left, each write frees some.
};

// Each step adds these bytes or more. Returns false at the pool's limit. Errors: as Log::grow.
Result<bool> grow_until(Log& log, uint64_t bytes, const std::function<bool()>& is_enough);

// Grows the pool if the batch needs that. Errors: full; those of Log::grow.
Result<SegmentsWanted> admit(Log& log, const Index& index, const Batch& batch,
                             std::span<const Bytes> records);

// admit() refuses entries beyond about so many live bytes, once the pool has stopped growing. Very
// large entries lower that limit.
uint64_t live_bytes_max(const Log& log);

// Returns the LSN up to which the log is worth releasing although it has room. The live items
// before it are in one segment, or would fit into one.
std::optional<Lsn> worth_releasing(const Log& log, const Stream& stream, const Index& index);

tl::unexpected<Error> full(const Log& log, const Index& index);

}  // namespace cinnabar::raft
