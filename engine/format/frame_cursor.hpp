// The only loop over the frames of a segment:
//   for (FrameCursor frame(life, range); frame; frame.next()) ...
#pragma once

#include <algorithm>

#include "format/verdict.hpp"

namespace cinnabar::format {

// What is at one position. The verdict is the one for a position below the durable LSN.
struct Frame : Seen {
    uint64_t lsn = 0;
    const std::byte* bytes = nullptr;

    bool is_valid() const { return verdict == Verdict::valid; }
    // These are for a valid frame.
    FrameType type() const { return header.type(); }
    uint64_t end() const { return lsn + frame_bytes; }
    Bytes payload() const { return {bytes + kHeaderBytes, header.payload_bytes()}; }
};

inline Frame frame_in(const SegmentLife& life, uint64_t lsn) {
    return {look(life, life.offset_of(lsn), true), lsn, life.base + life.offset_of(lsn)};
}

// It visits each valid frame that begins in the range, and the start of each invalid stretch.
class FrameCursor {
  public:
    // `life` must outlive the cursor. The range is cut to the segment.
    FrameCursor(const SegmentLife& life, LsnRange range)
        : life_(life), end_(std::min(range.end, life.end_lsn())) {
        seek(std::max(range.begin, life.base_lsn));
    }

    // Once it is false, only the frame's LSN has a meaning.
    explicit operator bool() const { return frame_.lsn < end_; }
    const Frame& operator*() const { return frame_; }
    const Frame* operator->() const { return &frame_; }
    // The verdict for a position that need not have been durable.
    Verdict verdict_at_tail() const {
        return look(life_, life_.offset_of(frame_.lsn), false).verdict;
    }

    void seek(uint64_t lsn) { frame_ = lsn < end_ ? frame_in(life_, lsn) : Frame{{}, lsn}; }
    // An invalid stretch ends at the next valid frame, or else with the segment.
    void next() {
        seek(frame_.is_valid() ? frame_.end()
                               : life_.lsn_at(next_valid(life_, life_.offset_of(frame_.lsn))));
    }
    // Leaves a valid frame, and also passes the valid records after it, much faster than next().
    ValidRun skip_records() {
        const ValidRun skipped =
            skip_valid_records(life_, life_.offset_of(frame_.end()), life_.offset_of(end_));
        seek(life_.lsn_at(skipped.end_offset));
        return skipped;
    }

  private:
    const SegmentLife& life_;
    const uint64_t end_;
    Frame frame_;
};

}  // namespace cinnabar::format
