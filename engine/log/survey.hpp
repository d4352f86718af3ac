// What a copy takes of a pool: the rows and marks as the new pool gets them, the segments of every
// stream, where it ends, and where nothing verifies. Reads only. In a sound pool this agrees with
// scan.hpp; in a damaged one it goes on where that stops, and guesses nothing: what cannot be known
// is left out and noted.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "cinnabar/log.hpp"
#include "format/verdict.hpp"
#include "log/archive.hpp"
#include "pool/space.hpp"
#include "seam/world.hpp"

namespace cinnabar::log {

// A life of a segment of the old pool.
struct OldSegment {
    uint32_t segment = 0;  // kNoSegment: it is in PoolSurvey::archive
    uint64_t generation = 0;
};

// Lines below the testimony at which no frame verifies.
struct Hole {
    uint64_t begin = 0;  // LSNs
    uint64_t end = 0;
    std::string verdict;  // at its begin
    ByteRange range;      // in the old pool; length 0: the segment is missing
};

struct StreamSurvey {
    uint32_t row = 0;         // index in the table
    format::StreamRow entry;  // its sum is the old pool's
    uint64_t mark = 0;        // the lowest of its services, or kept_from
    uint64_t first_ordinal = 0;
    std::vector<std::optional<OldSegment>> segments;  // from first_ordinal on; none: missing
    uint64_t testified = 0;
    uint64_t end = 0;  // here the log ends
    std::vector<Hole> holes;
    format::LsnRange discarded;  // by a truncation that has not finished
    uint64_t truncations = 0;    // the count in the stream's line
};

struct PoolSurvey {
    std::vector<StreamSurvey> streams;
    std::array<format::ServiceRow, format::kServiceRows> services = {};  // sums likewise
    std::array<uint64_t, format::kServiceRows> marks = {};
    uint64_t last_stream = 0;
    bool has_writer = false;
    std::optional<Archive> archive;  // of a restore
    std::vector<std::string> notes;  // on what was reconstructed, or lost

    uint32_t segments_needed() const;
};

// A segment of a stream that is open for reading, from the old pool or from the archive.
struct SourceSegment {
    format::SegmentLife life;
    uint64_t file_offset = 0;
    std::shared_ptr<const ArchivedSegment> archived = {};
    std::shared_ptr<const std::vector<std::byte>> repaired = {};  // See pool::repaired_copy.

    // The frame at `lsn`. Errors: corrupt.
    Result<format::Seen> frame_at(const StreamSurvey& stream, uint64_t lsn) const;
};
// `index` is in StreamSurvey::segments, and the segment is not missing. Errors: as Archive::open.
Result<SourceSegment> open_source(const pool::Space& old, const PoolSurvey& survey,
                                  const StreamSurvey& stream, size_t index);

// The error for a pool that needs a salvage.
Error nothing_copied(const Damage& damage);

// How much of a pool is looked at: in a sound one lost headers are not searched for.
enum class Condition : uint8_t { sound, damaged };

PoolSurvey survey_pool(const pool::Space& space, Condition condition,
                       const ParallelFor& parallel_for);

}  // namespace cinnabar::log
