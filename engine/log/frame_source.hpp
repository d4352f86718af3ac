// Gives a reader verified frames, and keeps the segment of the last one pinned.
#pragma once

#include <cstdint>
#include <optional>

#include "log/stream_core_base.hpp"

namespace cinnabar::log {

class FrameSource {
  public:
    // The stream must outlive this object.
    explicit FrameSource(StreamCoreBase& stream) : stream_(stream) {}
    FrameSource(const FrameSource&) = delete;
    FrameSource& operator=(const FrameSource&) = delete;
    ~FrameSource() { unpin(); }

    // Pins the segment that holds `lsn`. Errors: as StreamCoreBase::pin.
    Result<void> move_to(uint64_t lsn);
    // The frame at `lsn`, which is below the frontier. Errors: corrupt; as move_to.
    Result<format::Seen> frame_at(uint64_t lsn);

    // These describe the pinned segment. The bytes of a frame stay valid until it is left.
    const format::SegmentLife& life() const { return pinned_->life; }
    const std::byte* payload_at(uint64_t lsn) const {
        return life().base + life().offset_of(lsn) + format::kHeaderBytes;
    }
    uint64_t file_offset_of(uint64_t lsn) const {
        return pinned_->file_offset + life().offset_of(lsn);
    }

  private:
    void unpin();
    Error corrupt_at(uint64_t lsn, format::Verdict verdict) const;

    StreamCoreBase& stream_;
    std::optional<StreamCoreBase::Pinned> pinned_;
};

}  // namespace cinnabar::log
