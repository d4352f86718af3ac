// Collects consecutive frames for a pool on a disk, so that one system call writes them. Without a
// disk, or without memory, each frame is stored at once.
//
// It uses the thread's staging memory, so the thread stores no other frame before flush().
#pragma once

#include <algorithm>

#include "base/system_page.hpp"
#include "log/write/frame_writer.hpp"
#include "medium/file_writes.hpp"
#include "medium/store_frame.hpp"

namespace cinnabar::log {

template <World W>
class FrameBuffer {
  public:
    // If no other thread can store after these frames, zeros complete a page that a write enters.
    // The kernel then need not read that page. What it held was of an older generation.
    FrameBuffer(StreamContext<W>& stream, FrameWriter<W>& frames, Site site, bool owns_tail)
        : stream_(stream), frames_(frames), site_(site), owns_tail_(owns_tail) {}

    void store(const Place& place, const NewFrame& frame, std::span<const Bytes> pieces,
               StoreKind kind) {
        const uint64_t size = format::padded_bytes(frame.payload_bytes);
        if (used_ != 0 && (place.bytes() != first_.bytes() + used_ || !has_room_for(size))) flush();
        if (used_ == 0 && stream_.is_on_disk) memory_ = medium::staging_of_this_thread();
        if (!has_room_for(size)) return frames_.store(place, frame, pieces, site_, kind);
        if (used_ == 0) first_ = place;
        medium::store_frame(&memory_[used_], frames_.header_for(place, frame), pieces,
                            place.segment->seed, StoreKind::cached);
        used_ += size;
    }

    // `end` is that of the last frame.
    uint64_t stored_below(uint64_t end) const { return end - used_; }

    void flush() {
        if (used_ == 0) return;
        const uint64_t zeros = owns_tail_ ? rest_of_new_page() : 0;
        std::ranges::fill(memory_.subspan(used_, zeros), std::byte{0});
        stream_.medium.raw().copy(site_, first_.bytes(), memory_.data(), used_ + zeros);
        if (owns_tail_) frames_.pages().note_whole_pages(first_.lsn, used_);
        used_ = 0;
    }

  private:
    bool has_room_for(uint64_t size) const {
        return used_ + size + system_page_bytes() <= memory_.size();
    }

    // A page may be larger than a segment.
    uint64_t rest_of_new_page() const {
        const uint64_t in_page =
            reinterpret_cast<uintptr_t>(first_.bytes() + used_) % system_page_bytes();
        if (in_page == 0 || in_page > used_) return 0;
        return std::min(system_page_bytes() - in_page,
                        first_.segment->base_lsn + stream_.span - (first_.lsn + used_));
    }

    StreamContext<W>& stream_;
    FrameWriter<W>& frames_;
    const Site site_;
    const bool owns_tail_;
    std::span<std::byte> memory_;
    Place first_;
    uint64_t used_ = 0;
};

}  // namespace cinnabar::log
