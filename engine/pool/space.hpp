// What a pool offers to the log: where the catalogue and the segments lie in memory. Plain
// pointers, so that tests can lay the same space over any buffer.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <vector>

#include "cinnabar/result.hpp"
#include "format/layout.hpp"
#include "format/verdict.hpp"

namespace cinnabar::pool {

// "(bytes M to N)".
inline std::string bytes_text(const ByteRange& range) {
    return "(bytes " + std::to_string(range.offset_bytes) + " to " +
           std::to_string(range.offset_bytes + range.length_bytes) + ")";
}

// The files of a mirrored pool.
enum class Side : uint8_t { pool, mirror };

constexpr Side opposite(Side side) {
    return side == Side::pool ? Side::mirror : Side::pool;
}

struct Space {
    format::Catalogue* catalogue = nullptr;
    format::PoolId id = {};     // from whichever superblock copy verifies
    std::byte* base = nullptr;  // of the mapping: byte ranges in errors count from here
    uint64_t segment_bytes = 0;
    std::vector<std::byte*> segments;  // by ordinal, over all extents
    // Finds the pages of a range that cannot be read. Empty where nobody asks before he reads.
    std::function<std::vector<Bytes>(const std::byte* from, uint64_t length)> find_unreadable;
    // Takes the pages of a range out of this process, and changes no byte. May be null.
    void (*unmap_pages)(const std::byte* from, uint64_t length) = nullptr;
    // A pool that has grown is mapped again, at `base`. What it had before stays in these mappings.
    std::vector<Bytes> earlier_mappings = {};

    std::byte* mirror = nullptr;  // The mapping of the whole mirror, if one is in use.
    // The pool's file, if `base` is a private mapping that the mirror has corrected.
    const std::byte* uncorrected = nullptr;
    // As os::read_ahead. May be null.
    std::function<void(const std::byte* from, uint64_t length)> read_ahead = nullptr;
    // A page that has left the memory must be read from a disk, and raises SIGBUS if that fails.
    bool is_on_disk = false;

    uint64_t span() const { return format::frame_space(segment_bytes); }  // LSNs per segment.

    // The byte at an offset of either file.
    const std::byte* in(Side side, uint64_t offset) const {
        return (side == Side::mirror ? mirror : base) + offset;
    }

    std::vector<Bytes> unreadable_in(const void* from, uint64_t length) const {
        if (!find_unreadable) return {};
        return find_unreadable(static_cast<const std::byte*>(from), length);
    }

    // Bulk work unmaps each segment in the thread that has used it, and not all of them at the end.
    void unmap(const std::byte* segment) const {
        if (unmap_pages != nullptr) unmap_pages(segment, segment_bytes);
    }

    // Returns null if no row has the stream.
    format::StreamLine* line_of(uint32_t stream) const {
        for (size_t row = 0; row < format::kStreamRows; ++row)
            if (catalogue->streams[row].stream == stream) return &catalogue->stream_line(row);
        return nullptr;
    }

    uint64_t offset_of(const void* p) const {
        const auto distance = [p](const std::byte* from) -> uint64_t {
            return reinterpret_cast<uintptr_t>(p) - reinterpret_cast<uintptr_t>(from);
        };
        for (const Bytes& mapping : earlier_mappings)
            if (distance(mapping.data()) < mapping.size()) return distance(mapping.data());
        return distance(base);
    }
};

inline format::SegmentLife life_of(const Space& space, uint32_t segment, uint64_t generation,
                                   uint64_t base_lsn) {
    format::SegmentLife life;
    life.base = space.segments[segment];
    life.segment_bytes = space.segment_bytes;
    life.segment = segment;
    life.generation = generation;
    life.base_lsn = base_lsn;
    life.pool = space.id;
    life.seed = format::frame_seed(life.pool, segment, generation);
    return life;
}

// The same segment and generation in either file.
inline format::SegmentLife life_in(const Space& space, Side side, format::SegmentLife life) {
    life.base = space.in(side, space.offset_of(space.segments[life.segment]));
    life.unreadable = space.unreadable_in(life.base, life.segment_bytes);
    return life;
}

}  // namespace cinnabar::pool
