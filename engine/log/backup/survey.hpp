// What a copy takes of a pool: the rows and marks as the new pool gets them, and the streams.
#pragma once

#include "log/backup/archive.hpp"
#include "log/read/resolve_stream.hpp"
#include "seam/world.hpp"

namespace cinnabar::log {

struct PoolSurvey {
    std::vector<ResolvedStream> streams;  // The checksums in the rows are the old pool's.
    std::array<format::ServiceRow, format::kServiceRows> services = {};
    std::array<uint64_t, format::kServiceRows> marks = {};
    uint64_t last_stream = 0;
    bool has_writer = false;
    bool is_skewed = false;          // The ends of the streams are not of one moment.
    std::optional<Archive> archive;  // Of a restore.
    // Of a restore that has no pool, but takes every segment from a backup's folder.
    std::function<Result<Segment>(uint32_t stream, uint64_t base_lsn)> open_in_backup;
    std::vector<std::string> notes;  // What was reconstructed or lost.

    // These two return null if there is no such stream, or no free row.
    ResolvedStream* stream_of(uint32_t number);
    ResolvedStream* add_stream(const format::StreamRow& entry);
    uint32_t segments_needed() const;
    // The low-water marks of the stream's services.
    std::vector<uint64_t> marks_of(const StoredStream& stream) const;
};

// Surveys a corrupt pool. It reconstructs rows, headers and links where the rest of the pool leaves
// no doubt. What cannot be known is left out, with a note. Errors: aborted.
Result<PoolSurvey> survey_for_salvage(const pool::Space& space, const ParallelFor& parallel_for,
                                      const BulkRunner& runner = {});

}  // namespace cinnabar::log
