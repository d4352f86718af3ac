// Gives the bytes of a segment, wherever they are: in a pool, a live pool or a raw file (all of
// which are a pool::Space), in the pool's mirror, or in an archive.
#pragma once

#include <memory>

#include "cinnabar/log.hpp"
#include "pool/space.hpp"

namespace cinnabar::log {

class Archive;
struct ArchivedSegment;

// One generation of a segment of the pool. Generation 0 stands for a segment that is missing.
struct SegmentId {
    uint32_t segment = format::kNoSegment;
    uint64_t generation = 0;

    bool is_missing() const { return generation == 0; }
    bool operator==(const SegmentId&) const = default;
};
inline constexpr SegmentId kInArchive{format::kNoSegment, 1};

inline format::LinkPayload link_payload(uint32_t stream, SegmentId predecessor, uint64_t base_lsn) {
    format::LinkPayload link;
    link.stream = stream;
    link.predecessor_segment = predecessor.segment;
    link.predecessor_generation = predecessor.generation;
    link.predecessor_end_lsn = base_lsn;
    return link;
}

// A segment that is open for reading.
struct Segment {
    format::SegmentLife life;
    uint64_t file_offset = 0;
    std::shared_ptr<const ArchivedSegment> archived = {};
    std::shared_ptr<const void> pin = {};  // This process does not reuse a pinned segment.
    // A writer in another process may change a segment that is watched. These are its stream's
    // count of truncations, and the value that the count had.
    const uint64_t* truncations = nullptr;
    uint64_t truncations_then = 0;
    // If the mirror has supplied frames, `life` describes this copy, and `stored` the pool's bytes.
    std::shared_ptr<const std::vector<std::byte>> copy = {};
    std::optional<format::SegmentLife> stored = {};
    bool is_on_disk = false;  // It is in the pool, and as Space::is_on_disk.

    bool is_watched() const { return truncations != nullptr; }
    // Ask these after reading. What was read is void if either is true.
    bool was_truncated() const;
    bool was_reused() const;

    ByteRange range_of(uint64_t begin_lsn, uint64_t end_lsn) const {
        return {file_offset + life.offset_of(begin_lsn), end_lsn - begin_lsn};
    }
    // "VERDICT in the archive of stream 'NAME' at LSN N, byte M of 'FILE'; REMEDY".
    Error corrupt_in_archive(const std::string& stream, uint64_t lsn, format::Verdict verdict,
                             const char* remedy) const;
};

// Whether the segment still has this generation. A writer changes that before any of its frames.
bool is_current(const format::SegmentLife& life);

// The space and the archive must outlive the source. Any thread may use it.
class SegmentSource {
  public:
    explicit SegmentSource(const pool::Space& space, const Archive* archive = nullptr)
        : space_(space), archive_(archive) {}

    const pool::Space& space() const { return space_; }

    // A segment of the pool, with its unreadable pages marked.
    Segment in_pool(SegmentId id, uint64_t base_lsn) const;
    // The same, and an unfinished truncation of the stream counts as done.
    Segment watched(uint32_t stream, SegmentId id, uint64_t base_lsn) const;
    // Errors: as Archive::open; corrupt (it has another size than the pool's segments).
    Result<Segment> in_archive(uint32_t stream, uint64_t base_lsn) const;
    // Adds the frames below `end_lsn` that only the mirror has intact.
    Segment repaired(Segment segment, uint64_t end_lsn) const;

  private:
    const pool::Space& space_;
    const Archive* const archive_;
};

}  // namespace cinnabar::log
