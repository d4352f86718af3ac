// What can be learnt of one segment without a look at any other: its head, which is the header and
// the link frame, and the summary of its frames.
#pragma once

#include "format/frame_cursor.hpp"
#include "log/read/segment_source.hpp"

namespace cinnabar::log {

struct SegmentHead {
    uint32_t segment = 0;
    format::HeaderReading header = {};
    bool unreadable = false;       // The header or the first frame cannot be read.
    bool linked = false;           // The first frame is a valid link.
    bool stale_link = false;       // It looks like the link of an earlier generation.
    bool frames_unlinked = false;  // There is no link, but a later frame is valid.
    format::LinkPayload link = {};
    uint64_t base_lsn = 0;     // As the link states it, or else that later frame.
    uint64_t durable_lsn = 0;  // As the link records it.

    SegmentId id() const { return {segment, header.generation}; }
    bool follows(const SegmentHead& before) const {
        return SegmentId{link.predecessor_segment, link.predecessor_generation} == before.id();
    }
};

// Reads no more than the header and the link, in either file.
SegmentHead read_head(const pool::Space& space, uint32_t segment, pool::Side side);
// Also marks a head that cannot be read, and a header that is lost: it is zero although the link is
// valid.
SegmentHead read_head(const pool::Space& space, uint32_t segment);
// The same without the link after a valid header, which a writer may be storing.
SegmentHead read_header(const pool::Space& space, uint32_t segment);
// Searches a segment that has a valid header and no link for valid frames.
SegmentHead with_unlinked_frames(const pool::Space& space, SegmentHead head);
// Searches a segment whose header is lost for the highest generation with a valid frame. Returns
// the head under that generation, if there is one.
std::optional<SegmentHead> with_lost_header(const pool::Space& space, uint32_t segment,
                                            uint64_t ceiling);

// Follows runs in LSN order, and knows the last one that is not within another.
struct LastRun : format::LsnRange {
    void see(format::LsnRange run) {
        if (run.end != 0 && !contains(run.begin)) *this = {run};
    }
    void see(const format::Frame& frame) {
        if (frame.type() == format::FrameType::run)
            see({frame.lsn, format::read_run(frame.bytes).end_lsn});
    }
};

// LSNs without a valid frame, or a gap frame that a salvage has put in their place.
struct Hole : format::LsnRange {
    format::Verdict verdict = format::Verdict::valid;  // It is valid for a gap frame.
    format::Verdict verdict_at_tail = format::Verdict::valid;
    ByteRange bytes = {};  // They are empty if the segment is missing.
    LastRun run = {};      // The last run of the segment before the hole.

    bool is_gap() const { return verdict == format::Verdict::valid; }
    Damage as_damage(const std::string& stream) const;
};
// The hole at the cursor, which moves to its end.
Hole take_hole(const Segment& segment, format::FrameCursor& frame);

struct SegmentSummary {
    std::vector<Hole> holes = {};
    uint64_t durable_lsn = 0;  // The highest that any valid frame records, even one after a hole.
    uint64_t frames = 0;       // The frames before the first hole that is not a gap.
    LastRun run = {};
    uint64_t end = 0;  // The first frame that begins after the range.
};
SegmentSummary summarize(const Segment& segment, format::LsnRange range);

// "VERDICT in WHAT at LSN N, pool file bytes M to N". A missing segment has no bytes.
std::string words_of(const Damage& damage);

}  // namespace cinnabar::log
