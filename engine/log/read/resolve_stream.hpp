// Decides which segments a stream has, and where it ends. FORMAT.md, section 7, has the
// rules. They exist only here, for recovery, copies, salvage and live readers alike.
#pragma once

#include <map>

#include "log/read/segment_summary.hpp"
#include "pool/catalogue/tables.hpp"

namespace cinnabar::log {

// The segments whose links name one stream, by ordinal.
using Chain = std::map<uint64_t, SegmentHead>;
// By stream. Of two segments with one ordinal, the later generation counts.
std::map<uint32_t, Chain> chains_of(std::span<const SegmentHead> heads, uint64_t span);

// The ordinals of the segments between a low-water mark and an end. A full last segment is retained
// even if the mark is at its end.
format::LsnRange retained_ordinals(uint64_t mark, uint64_t end, uint64_t span);
uint64_t first_ordinal_of(uint64_t mark, const Chain& chain, uint64_t span);

enum class Policy : uint8_t {
    recover,  // Verify from the recorded durable LSN on, and end at the first invalid frame.
    salvage,  // Verify everything, and go on after what is invalid below the durable LSN.
    follow,   // Verify nothing: a live writer has announced the end.
};

// What the catalogue says of a stream.
struct StoredStream {
    uint32_t row = 0;
    format::StreamRow entry = {};
    uint64_t mark = 0;
    uint64_t durable_lsn = 0;
    uint64_t truncations = 0;

    uint32_t number() const { return entry.stream; }
    std::string name() const { return pool::name_in(entry); }
};
StoredStream stored_stream(const pool::Space& space, uint32_t row, const format::StreamRow& entry,
                           uint64_t mark);

struct StreamFacts {
    StoredStream stored;
    Chain chain;
    uint64_t span = 0;  // LSNs per segment.
    size_t pool_segments = 0;
    bool keeps_torn_runs = false;                       // Only a mutant sets it.
    std::map<uint64_t, SegmentSummary> summaries = {};  // By ordinal.
    uint64_t verified_to = 0;  // The caller has no use for the frames below it, which are durable.
};

// Its durable LSN is the highest one that anything records.
struct ResolvedStream : StoredStream {
    uint64_t first_ordinal = 0;
    std::vector<SegmentId> segments = {};  // From the first ordinal to the end.
    std::vector<SegmentId> dead = {};      // The segments after the end, newest first.
    uint64_t verified_from = 0;
    uint64_t frames_verified = 0;
    uint64_t end = 0;
    format::Verdict end_verdict = format::Verdict::valid;
    std::vector<Hole> holes = {};  // Corruption. Only a salvage reports more than the first.
    // If it is not empty, nothing else is final: the summaries of these ranges are needed first.
    std::vector<format::LsnRange> wanted = {};
};

// A pure function: it reads no pool.
ResolvedStream resolve_stream(const StreamFacts& facts, Policy policy);

// Computes the summaries that it asks for, those of all streams side by side. Errors: aborted.
Result<std::vector<ResolvedStream>> resolve_streams(const pool::Space& space,
                                                    std::vector<StreamFacts> streams, Policy policy,
                                                    const BulkRunner& runner);

}  // namespace cinnabar::log
