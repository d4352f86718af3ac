// Gives a reader verified frames, from the pool or else from its mirror, and keeps the segment of
// the last one pinned.
//
// A read-only pool cannot pin: a writer in another process may reuse or truncate the segment at any
// time. There a frame is copied first, and the copy is verified and delivered.
#pragma once

#include "base/shared_word.hpp"
#include "format/frame_cursor.hpp"
#include "log/read/readable_stream.hpp"

namespace cinnabar::log {

class FrameSource {
  public:
    // The stream must outlive this object.
    explicit FrameSource(ReadableStream& stream) : stream_(stream) {}

    // Pins the segment that holds `lsn`. Errors: as ReadableStream::pin_or_fetch.
    Result<void> move_to(uint64_t lsn);
    // The pinned segment. The bytes of its frames stay valid until it is left.
    const Segment& segment() const { return *pinned_; }
    // The frame at `lsn`, which is below the frontier. Errors: corrupt; as move_to.
    Result<format::Frame> frame_at(uint64_t lsn);
    // The first frame of the range whose type is wanted. If there is none, the result is not valid,
    // and has the LSN of the first frame after the range.
    Result<format::Frame> find(format::LsnRange range, bool (*is_wanted)(format::FrameType));

    // Whether another process has truncated the stream since notice_truncation() was last called.
    bool has_unnoticed_truncation() const {
        return truncations_ != nullptr && load_shared(*truncations_) != noticed_truncations_;
    }
    bool notice_truncation() {
        if (!has_unnoticed_truncation()) return false;
        noticed_truncations_ = load_shared(*truncations_);
        return true;
    }
    // Returns whether the last frame that was read has vanished from a pool that is open read-only.
    bool is_overwritten();

  private:
    format::Frame read_in(const format::SegmentLife& source, uint64_t lsn);
    format::Frame read_copy(const format::SegmentLife& source, uint64_t lsn);
    std::optional<format::Frame> read_in_mirror(uint64_t lsn);
    void unpin();
    Error corrupt_at(const format::Frame& frame) const;

    ReadableStream& stream_;
    std::optional<Segment> pinned_;
    std::optional<format::SegmentLife> in_mirror_;  // Set once the pool has lacked a frame of it.
    std::unique_ptr<std::byte[]> copy_;  // As long as a segment. Only frames that are read fill it.
    format::SegmentLife life_of_copy_;
    const uint64_t* truncations_ = nullptr;
    uint64_t noticed_truncations_ = 0;
    std::optional<format::FrameHeader> last_;  // It is in the pinned segment.
    bool is_overwritten_ = false;
};

}  // namespace cinnabar::log
