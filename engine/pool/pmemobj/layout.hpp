// The private layout of a libpmemobj pool, as format 6 with heap version 1.0 has it: a header of
// one page, a descriptor, the lanes, and the heap. Only the files of this folder include this
// header.
#pragma once

#include <algorithm>
#include <array>
#include <functional>
#include <optional>

#include "cinnabar/result.hpp"

namespace cinnabar::pool {

inline constexpr uint32_t kPmemobjFormat = 6;
inline constexpr uint64_t kDescriptorOffset = 4096;
// The device's count of unsafe shutdowns, a flag that is set while the pool is open, and a
// checksum.
inline constexpr ByteRange kShutdownStateRange = {4024, 64};
inline constexpr uint64_t kOpenFlagOffset = 4040;
// The checksums of the header and of the descriptor each cover so much.
inline constexpr uint64_t kSummedBytes = 2048;
// The first is a bit of the header's first word of features, and the others of its second.
inline constexpr uint32_t kChecksBadBlocks = 1, kSumsTwoKilobytes = 2, kHasShutdownState = 4;

struct PmemobjHeader {
    std::array<char, 8> signature;
    uint32_t major;
    std::array<uint32_t, 3> features;
    std::array<uint8_t, 16> poolset_id;
    std::array<std::array<uint8_t, 16>, 5> part_ids;  // own, two neighbour parts, two replicas
    uint64_t created;                                 // Seconds since 1970.
    uint64_t alignments;
    std::array<uint8_t, 6> class_and_byte_order;  // As in ELF, and then zeros.
    uint16_t machine;  // This is the ELF number of the processor that made the pool.
};
static_assert(offsetof(PmemobjHeader, part_ids) == 40 && offsetof(PmemobjHeader, machine) == 142);

struct PmemobjDescriptor {
    std::array<char, 1024> layout;
    uint64_t lanes_offset;
    uint64_t lanes;
    uint64_t heap_offset;
    std::array<uint8_t, 1000> unused;
    uint64_t root_offset;
    uint64_t run_id;
    uint64_t root_bytes;
    uint64_t conversion_flags;
    uint64_t heap_bytes;
};
static_assert(offsetof(PmemobjDescriptor, heap_offset) == 1040);
static_assert(offsetof(PmemobjDescriptor, root_offset) == 2048);

struct ObjectId {
    uint64_t pool;
    uint64_t offset;
};

inline constexpr uint64_t kHeapBytesOffset =
    kDescriptorOffset + offsetof(PmemobjDescriptor, heap_bytes);

// The logs of pending changes lie in "lanes" between libpmemobj's header and its heap.
inline constexpr uint64_t kLanesOffset = 8192;  // in the file
inline constexpr uint64_t kLanes = 1024;
inline constexpr uint64_t kLaneBytes = 3072;
// A lane's undo log begins with a header that counts its transactions, and with the offset,
// checksum and length of its first entry.
inline constexpr uint64_t kUndoLogOffset = 960;
inline constexpr uint64_t kUndoHeadBytes = 88;

struct LogHeader {
    uint64_t sum;
    uint64_t next;  // a log that continues this one; our changes never need one
    uint64_t capacity_bytes;
    std::array<uint64_t, 5> more;
};
static_assert(sizeof(LogHeader) == 64);

// Each lane holds two redo logs, whose content libpmemobj verifies, and an undo log. Before it does
// it walks over the entries of a redo log, and for ever where one has a kind that there is not.
struct LogPlace {
    uint64_t offset;  // in the lane
    uint64_t capacity_bytes;
};
inline constexpr std::array<LogPlace, 3> kLogs = {{{0, 192}, {256, 640}, {kUndoLogOffset, 2048}}};

// The heap is made of chunks, and its zones of so many at most.
inline constexpr uint64_t kChunkBytes = 256 << 10;
inline constexpr uint64_t kChunksPerZone = 65528;

// The heap is a header and zones; a zone is a header, one header per chunk, and the chunks. A block
// takes one chunk or several, and the header of its first says how many: a chain that must end
// where the zone does.
struct ZoneHeader {
    uint32_t magic;  // 0: never used
    uint32_t chunks;
    std::array<uint8_t, 56> reserved;
};
static_assert(sizeof(ZoneHeader) == 64);

struct ChunkHeader {
    uint16_t type;
    uint16_t flags;
    uint32_t chunks;

    bool operator==(const ChunkHeader&) const = default;
};
static_assert(sizeof(ChunkHeader) == 8);

struct HeapHeader {
    std::array<char, 16> signature = {"MEMORY_HEAP_HDR"};
    uint64_t major = 1;
    uint64_t minor = 0;
    uint64_t unused = 0;
    uint64_t chunk_bytes = kChunkBytes;
    uint64_t chunks_per_zone = kChunksPerZone;

    bool operator==(const HeapHeader&) const = default;
};

inline constexpr uint64_t kHeapHeaderBytes = 1024;
inline constexpr uint64_t kZoneHeadersBytes =
    sizeof(ZoneHeader) + kChunksPerZone * sizeof(ChunkHeader);
inline constexpr uint64_t kZoneBytes = kZoneHeadersBytes + kChunksPerZone * kChunkBytes;

inline constexpr uint64_t kHeapOffset = kLanesOffset + kLanes * kLaneBytes;
inline constexpr uint64_t kFirstZoneOffset = kHeapOffset + kHeapHeaderBytes;
inline constexpr uint16_t kUsedChunk = 3;

// `bytes` count from the start of the zone to the end of the heap.
inline uint32_t chunks_in(uint64_t bytes) {
    return static_cast<uint32_t>(
        std::min(kChunksPerZone, (bytes - kZoneHeadersBytes) / kChunkBytes));
}

// libpmemobj trusts its lanes and chunk headers before it has verified them. One flipped bit there
// kills the process that opens the pool, hangs it, or changes bytes elsewhere. So the probe first
// compares them with what a pool of ours can hold.

// Returns the first invalid words in `lanes`, which are whole lanes read from `file_offset`.
std::optional<ByteRange> find_damaged_log(Bytes lanes, uint64_t file_offset,
                                          uint64_t catalogue_offset);

// Reads bytes of the file.
using ReadAt = std::function<Result<void>(uint64_t offset, void* to, size_t length)>;

// The first word of the heap's chain of chunks that cannot be. If a growth was interrupted, a zone
// may be shorter than the heap allows.
Result<std::optional<ByteRange>> find_damaged_chunk(const ReadAt& read, uint64_t heap_offset,
                                                    uint64_t heap_bytes, bool has_grown);

}  // namespace cinnabar::pool
