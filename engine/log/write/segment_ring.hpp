// The segments of a stream that is being written, by ordinal, with their pins and the low-water
// mark. It returns a segment to the pool once that is below the mark and not pinned.
//
// Appends look into the ring without a lock. So a full ring is replaced by a larger one, and kept.
#pragma once

#include <bit>
#include <deque>

#include "log/write/stream_context.hpp"

namespace cinnabar::log {

struct LiveSegment {
    std::byte* base = nullptr;
    uint64_t base_lsn = 0;
    SegmentId id;
    uint32_t seed = 0;
    uint32_t pins = 0;
};

template <World W>
class SegmentRing {
  public:
    SegmentRing(StreamContext<W>& stream, const ResolvedStream& start, format::StreamLine& line)
        : stream_(stream),
          line_(line),
          first_(start.first_ordinal),
          next_(first_),
          mark_(start.mark) {
        grow(start.segments.size());
        for (const SegmentId& id : start.segments) {
            at(next_) = describe(id, next_ * stream.span);
            ++next_;
        }
    }

    // These need no lock.
    uint64_t mark() const { return mark_.load(std::memory_order_acquire); }
    LiveSegment& at(uint64_t ordinal) const {
        Ring* const ring = ring_.load(std::memory_order_acquire);
        return ring->entries[ordinal & ring->mask];
    }
    // Returns null if another segment has taken the place. It loads in the reverse order of push().
    const std::byte* base_if_live(uint64_t base_lsn) const {
        LiveSegment& segment = at(base_lsn / stream_.span);
        std::byte* const base = std::atomic_ref(segment.base).load(std::memory_order_acquire);
        return std::atomic_ref(segment.base_lsn).load(std::memory_order_relaxed) == base_lsn
                   ? base
                   : nullptr;
    }
    LiveSegment describe(SegmentId id, uint64_t base_lsn) const {
        return {stream_.medium.present_space()->segments[id.segment], base_lsn, id,
                format::frame_seed(stream_.medium.id(), id.segment, id.generation)};
    }

    // The caller of all other methods holds the stream's lock. The ordinals are [first, next).
    uint64_t first() const { return first_; }
    uint64_t next() const { return next_; }

    // A forcing thread may be looking for the released segment that had the place. It must not take
    // the new base for the old one's.
    void push(const LiveSegment& segment) {
        CNB_CHECK(segment.base_lsn == next_ * stream_.span, {"base_lsn", segment.base_lsn});
        if (next_ - first_ > rings_.back().mask) grow(next_ - first_);
        LiveSegment& place = at(next_);
        std::atomic_ref(place.base_lsn).store(segment.base_lsn, std::memory_order_relaxed);
        std::atomic_ref(place.base).store(segment.base, std::memory_order_release);
        place.id = segment.id;
        place.seed = segment.seed;
        place.pins = 0;
        ++next_;
        if (stream_.options.has_outside_readers) stream_.announce(line_.next_ordinal, next_);
    }

    void pin(uint64_t ordinal) {
        CNB_CHECK(first_ <= ordinal && ordinal < next_, {"ordinal", ordinal}, {"next", next_});
        ++at(ordinal).pins;
    }
    void unpin(uint64_t ordinal) {
        CNB_CHECK(at(ordinal).pins > 0, {"ordinal", ordinal});
        --at(ordinal).pins;
        give_back_released();
    }

    // The mark is durable.
    void release_below(uint64_t mark) {
        mark_.store(mark, std::memory_order_release);
        give_back_released();
    }
    // The last segment stays whatever the mark is.
    void give_back_released() {
        while (next_ - first_ > 1 && (first_ + 1) * stream_.span <= mark() &&
               (at(first_).pins == 0 || W::Medium::mutant(Mutant::pins_not_asked)))
            stream_.segments.give_back(at(first_++).id.segment);
    }
    // The stream is being removed.
    void give_back_all() {
        while (first_ < next_) stream_.segments.give_back(at(first_++).id.segment);
    }

  private:
    struct Ring {
        uint64_t mask = 0;
        std::vector<LiveSegment> entries;
    };

    // Makes room for one more than so many segments.
    void grow(uint64_t segments) {
        constexpr uint64_t kEntriesMin = 8;
        const uint64_t size = std::bit_ceil(std::max(segments + 1, kEntriesMin));
        Ring& ring = rings_.emplace_back(Ring{size - 1, std::vector<LiveSegment>(size)});
        for (uint64_t ordinal = first_; ordinal < next_; ++ordinal)
            ring.entries[ordinal & ring.mask] = at(ordinal);
        ring_.store(&ring, std::memory_order_release);
    }

    std::atomic<Ring*> ring_{nullptr};
    StreamContext<W>& stream_;
    format::StreamLine& line_;
    std::deque<Ring> rings_;
    uint64_t first_;
    uint64_t next_;
    std::atomic<uint64_t> mark_;
};

}  // namespace cinnabar::log
