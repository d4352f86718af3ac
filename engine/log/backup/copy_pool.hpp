// Writes what a survey found of an old pool into the space of a new one.
#pragma once

#include "cinnabar/copy.hpp"
#include "log/backup/survey.hpp"

namespace cinnabar::log {

// A segment that PoolSurvey::open_in_backup opens.
inline constexpr SegmentId kInBackup{format::kNoSegment, 2};

// Stores the tables, and the streams into the first segments of `fresh`, which holds a catalogue
// without rows, and zeros in at least survey.segments_needed() segments. It verifies each frame
// that it copies, and makes nothing durable. Fills the report's streams and segments_used.
// Errors: corrupt, below_low_water (a writer has changed a segment first), aborted; as
// open_segment.
Result<void> copy_pool_into(const pool::Space& old, const PoolSurvey& survey,
                            const pool::Space& fresh, CopyReport& report,
                            const BulkRunner& runner = {});

// Creates the pool `to` of what a restore has gathered. If root does so, the file gets the owner of
// `from`. Errors: as copy_pool.
Result<CopyReport> make_restored_pool(const pool::Space& old, const PoolSurvey& survey,
                                      uint64_t old_file_bytes, const std::filesystem::path& from,
                                      const std::filesystem::path& to, const CopyOptions& options);

// A segment of a stream of the survey. Errors: as SegmentSource::in_archive, but a file that is
// missing is corruption.
Result<Segment> open_segment(const pool::Space& old, const PoolSurvey& survey,
                             const ResolvedStream& stream, SegmentId id, uint64_t base_lsn);

// The errors for corruption that a copy or a restore has met.
Error nothing_copied(const Damage& damage);
Error nothing_copied(const ResolvedStream& stream, const Segment& segment, const Hole& hole);

}  // namespace cinnabar::log
