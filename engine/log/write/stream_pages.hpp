// Looks after the pages of one stream. It changes no byte, and any thread may call it.
//
// In memory, a page fault within an append holds up all later writers. A writer that has to wait
// therefore takes the faults of the next pages, while its own frame holds up no other.
//
// On a disk, the pages after the tail are prepared for small forces (medium/page_cache.hpp).
//
// The pages before the tail are written behind. All streams of a pool share its syncs, so a sync
// that had to write a long backlog would hold up the forces of the others. So a backlog is
// written to the device outside of group commit, by a caller that has to wait for the device in
// any case: before a force, and before a new segment. A stream that is alone in use does not do
// that, since one long sync takes less time.
#pragma once

#include <deque>

#include "base/system_page.hpp"
#include "log/write/segment_ring.hpp"

namespace cinnabar::log {

template <World W>
class StreamPages {
  public:
    StreamPages(const StreamContext<W>& stream, const SegmentRing<W>& ring)
        : stream_(stream), ring_(ring) {}

    void note_large_write(uint64_t lsn) { last_large_write_.store(lsn, std::memory_order_relaxed); }
    // The only writer has written these frames, and zeros up to the end of their last page.
    void note_whole_pages(uint64_t lsn, uint64_t bytes) {
        if (bytes >= medium::kLargeWriteBytes) note_large_write(lsn);
        if (bytes >= format::kPageBytes && !stream_.has_many_writers)
            whole_pages_to_.store(lsn + bytes + kWholePagesBytes, std::memory_order_relaxed);
    }
    // Returns whether frames are to go through a FrameBuffer. Small ones need that only if they
    // enter a page that may not have been read.
    bool wants_whole_pages(uint64_t lsn, Bytes frames) const {
        if (frames.size() >= format::kPageBytes) return true;
        const uintptr_t before = reinterpret_cast<uintptr_t>(frames.data()) - 1;
        return lsn < whole_pages_to_.load(std::memory_order_relaxed) &&
               whole_pages_of(before) != whole_pages_of(before + frames.size());
    }

    // Prepares for a force like the one that has just made this range durable. A stream of large
    // forces or large frames gains nothing from single pages.
    void prepare_after(format::LsnRange forced) {
        constexpr uint64_t kSmallForceBytes = uint64_t{128} << 10;
        const uint64_t lsn = forced.end, bytes = lsn - forced.begin;
        const auto& prepare = stream_.options.prepare_pages;
        if (!prepare || bytes >= kSmallForceBytes ||
            last_large_write_.load(std::memory_order_relaxed) >=
                std::max<uint64_t>(forced.begin, 1))
            return;
        const uint64_t ahead = bytes + (uint64_t{32} << 10);
        const bool needs_read =
            lsn + kWholePagesBytes / 2 > whole_pages_to_.load(std::memory_order_relaxed);
        std::atomic<uint64_t>& prepared_to = needs_read ? read_to_ : cleared_to_;
        uint64_t prepared = prepared_to.load(std::memory_order_relaxed);
        const uint64_t base_lsn = lsn / stream_.span * stream_.span;
        const uint64_t end = std::min(lsn + 2 * ahead, base_lsn + stream_.span);
        if (std::min(lsn + ahead, end) <= prepared) return;
        const std::byte* base = ring_.base_if_live(base_lsn);
        if (base == nullptr || !prepared_to.compare_exchange_strong(prepared, end)) return;
        prepare(base + format::kFramesOffset + (lsn - base_lsn), end - lsn,
                needs_read ? medium::Writes::partial_pages : medium::Writes::whole_pages);
    }

    // The caller's frames end at `lsn`, and it is about to wait for an earlier writer.
    [[gnu::noinline]] void populate_after(uint64_t lsn) {
        constexpr uint64_t kStepBytes = uint64_t{128} << 10;
        uint64_t populated = populated_to_.load(std::memory_order_relaxed);
        const uint64_t base_lsn = lsn / stream_.span * stream_.span;
        const uint64_t from = std::max(lsn, populated);
        const uint64_t end = std::min(from + kStepBytes, base_lsn + stream_.span);
        if (!stream_.options.populate || from >= std::min(lsn + kStepBytes, end)) return;
        const std::byte* const base = ring_.base_if_live(base_lsn);
        if (base != nullptr && populated_to_.compare_exchange_strong(populated, end))
            stream_.options.populate(base + format::kFramesOffset + (from - base_lsn), end - from);
    }

    // The range has been stored, and is not durable. A run passes its segments, because the ring
    // does not list them yet.
    [[gnu::noinline]] void write_behind(format::LsnRange stored,
                                        const std::deque<LiveSegment>* run = nullptr) {
        uint64_t written = written_to_.load(std::memory_order_relaxed);
        uint64_t from = std::max(written, stored.begin);
        if (stored.end < from + kBacklogBytesMax ||
            !stream_.medium.has_synced_other_than(stream_.number) || !stream_.options.write_back ||
            !written_to_.compare_exchange_strong(written, stored.end))
            return;
        for (uint64_t end = 0; from < stored.end; from = end) {
            const uint64_t base_lsn = from / stream_.span * stream_.span;
            end = std::min(stored.end, base_lsn + stream_.span);
            const std::byte* const base =
                run != nullptr && base_lsn >= run->front().base_lsn
                    ? run->at((base_lsn - run->front().base_lsn) / stream_.span).base
                    : ring_.base_if_live(base_lsn);
            if (base != nullptr)
                stream_.options.write_back(base + format::kFramesOffset + (from - base_lsn),
                                           end - from);
        }
    }

    // A run was abandoned, so its LSNs will be used again.
    void rewind() {
        written_to_.store(0, std::memory_order_relaxed);
        whole_pages_to_.store(0, std::memory_order_relaxed);
        note_large_write(0);
    }

  private:
    static constexpr uint64_t kBacklogBytesMax = uint64_t{512} << 10;
    // Whole pages are written for so long after a frame that fills one.
    static constexpr uint64_t kWholePagesBytes = uint64_t{32} << 10;

    const StreamContext<W>& stream_;
    const SegmentRing<W>& ring_;
    std::atomic<uint64_t> read_to_{0}, cleared_to_{0};  // For the two ways to prepare.
    std::atomic<uint64_t> whole_pages_to_{0};
    std::atomic<uint64_t> last_large_write_{0};  // Its LSN, which is never 0.
    std::atomic<uint64_t> written_to_{0};
    std::atomic<uint64_t> populated_to_{0};
};

}  // namespace cinnabar::log
