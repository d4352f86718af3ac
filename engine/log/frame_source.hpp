// Gives a reader verified frames, from the pool or else from its mirror, and keeps the segment of
// the last one pinned.
//
// A read-only pool cannot pin: a writer in another process may reuse or truncate the segment at any
// time. There a frame is copied first, and the copy is verified and delivered.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <utility>

#include "base/shared_word.hpp"
#include "log/stream_core_base.hpp"

namespace cinnabar::log {

class FrameSource {
  public:
    // The stream must outlive this object.
    explicit FrameSource(StreamCoreBase& stream) : stream_(stream) {}
    FrameSource(const FrameSource&) = delete;
    FrameSource& operator=(const FrameSource&) = delete;
    ~FrameSource() { unpin(); }

    // Pins the segment that holds `lsn`. Errors: as StreamCoreBase::pin_or_fetch.
    Result<void> move_to(uint64_t lsn);
    // The frame at `lsn`, which is below the frontier. Errors: corrupt; as move_to.
    Result<format::Seen> frame_at(uint64_t lsn);

    // These describe the pinned segment. The bytes of a frame stay valid until it is left.
    const format::SegmentLife& life() const { return pinned_->life; }
    // `lsn` is that of the last frame_at().
    const std::byte* payload_at(uint64_t lsn) const {
        return frames_ + life().offset_of(lsn) + format::kHeaderBytes;
    }
    uint64_t file_offset_of(uint64_t lsn) const {
        return pinned_->file_offset + life().offset_of(lsn);
    }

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
    format::Seen look_in(const format::SegmentLife& source, uint64_t offset);
    std::optional<format::Seen> look_in_mirror(uint64_t offset);
    format::Seen look_at_copy(const format::SegmentLife& source, uint64_t offset);
    void unpin();
    Error corrupt_at(uint64_t lsn, format::Verdict verdict) const;

    StreamCoreBase& stream_;
    std::optional<StreamCoreBase::Pinned> pinned_;
    std::optional<format::SegmentLife> in_mirror_;  // Set once the pool has lacked a frame of it.
    const std::byte* frames_ = nullptr;  // The segment in which the last frame was verified.
    std::unique_ptr<std::byte[]> copy_;  // As long as a segment. Only frames that are read fill it.
    format::SegmentLife life_of_copy_;
    const uint64_t* truncations_ = nullptr;
    uint64_t noticed_truncations_ = 0;
    std::optional<format::FrameHeader> last_;  // It is in the pinned segment.
    bool is_overwritten_ = false;
};

}  // namespace cinnabar::log
