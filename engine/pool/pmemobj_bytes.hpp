// Bytes of libpmemobj's own that it trusts before it has verified them. A single flipped bit there
// kills the process that opens the pool, hangs it, or changes bytes elsewhere; so they are looked
// at first, by what a pool of ours can hold.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <span>
#include <vector>

#include "cinnabar/result.hpp"

namespace cinnabar::pool {

// libpmemobj raises the word at this offset of the file whenever it opens the pool for writing.
inline constexpr uint64_t kRunIdOffset = 6152;
inline constexpr uint64_t kHeapBytesOffset = 6176;
inline constexpr uint64_t kRootOffset = 6144;  // The word here is the offset of the root object.

// The logs of pending changes lie in "lanes" between libpmemobj's header and its heap.
inline constexpr uint64_t kLanesOffset = 8192;  // in the file
inline constexpr uint64_t kLanes = 1024;
inline constexpr uint64_t kLaneBytes = 3072;

// libpmemobj has checksums for these ranges, and never changes them.
inline constexpr ByteRange kSummedHeader{0, 2048};
inline constexpr ByteRange kHeaderSum{4088, 8};
inline constexpr ByteRange kSummedDescriptor{4096, 2048};
inline constexpr ByteRange kSummedHeapHeader{kLanesOffset + kLanes * kLaneBytes, 1024};

// The heap is made of chunks, and its zones of so many at most.
inline constexpr uint64_t kChunkBytes = 256 << 10;
inline constexpr uint64_t kChunksPerZone = 65528;

// Returns the first invalid words in `lanes`, which are whole lanes read from `file_offset`.
std::optional<ByteRange> find_damaged_log(Bytes lanes, uint64_t file_offset,
                                          uint64_t catalogue_offset);

// Reads bytes of the file.
using ReadAt = std::function<Result<void>(uint64_t offset, void* to, size_t length)>;

// The first word of the heap's chain of chunks that cannot be. If a growth was interrupted, a zone
// may be shorter than the heap allows.
Result<std::optional<ByteRange>> find_damaged_chunk(const ReadAt& read, uint64_t heap_offset,
                                                    uint64_t heap_bytes, bool has_grown);

// The parts of a file of this size that libpmemobj's zones have for data, in order.
std::vector<ByteRange> data_of_zones(uint64_t file_bytes);
// The greatest size up to `file_bytes` that leaves no zone without a chunk.
uint64_t without_empty_zone(uint64_t file_bytes);

// libpmemobj cannot grow a pool of one file. This makes its heap end at `file_bytes`, where the
// file ends, and marks the new chunks of the last zone in use as allocated. Further zones stay
// unused. It is durable at return, and libpmemobj may have the pool open. Returns 0 or the error
// number.
int extend_heap(int file, uint64_t file_bytes);

}  // namespace cinnabar::pool
