// Proves that an archive continues a stream of a backup. A pool that was rolled back to a snapshot,
// or cloned, has the same id as the original, so only the records can tell.
#pragma once

#include "log/backup/copy_pool.hpp"

namespace cinnabar::log {

// Compares the backup's frames with those of the archived segments at `lsns`. Returns the LSN from
// which a later truncation has discarded the rest of the backup's stream, if one has.
// If `is_extended` is set, the archive must have every segment that such a proof needs.
// Errors: invalid_argument (they differ in another way), and corrupt, aborted; as open_segment.
Result<std::optional<uint64_t>> compare_with_archive(const pool::Space& backup,
                                                     const PoolSurvey& survey,
                                                     const ResolvedStream& stream,
                                                     const std::vector<uint64_t>& lsns,
                                                     bool is_extended, const BulkRunner& runner);

// It takes the frames that begin below `end_lsn`, and stops at a close frame or a gap.
Beginning beginning_of(const format::SegmentLife& life, uint64_t end_lsn);
// Returns false if the segment, in a stream that ends at `end_lsn`, is not what followed
// `previous`.
bool can_follow(const ArchivedSegment& previous, const format::SegmentLife& next, uint64_t end_lsn);

Error other_history(const std::string& evidence, std::optional<Lsn> lsn = {});

}  // namespace cinnabar::log
