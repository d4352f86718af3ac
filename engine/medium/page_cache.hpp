// Keeps the page cache of a pool on a disk in the shape that its forces need.
//
// A small force should write only the blocks that it touched. Two things would make it write more:
//   - A store through a mapping dirties its whole folio. Readahead and large writes, by cat or cp
//     for example, leave folios of up to 2 MiB in the cache.
//   - The first write to a block that fallocate reserved also changes the file's extent tree, which
//     costs a journal commit.
// So the file is dropped from the cache and read again as single pages, and its reserved blocks are
// written once. The pages stay mapped, which keeps other programs from replacing them. This goes in
// small steps, whose reads and writes run in the background.
//
// The write-back of a mapped page also walks the page tables, which adds 4 % to the processor time
// of a small force. So the pages at the tail of a busy writer that uses only system calls are
// unmapped until it has passed them.
//
// A large write costs least in large folios, which it allocates itself where the cache is empty. So
// single pages that no small force has used lately make way for it.
//
// No method changes a byte, whatever other threads store meanwhile. Those without a result are only
// an optimisation, and ignore failures. Any thread may call them, but not before recovery has made
// durable what it accepts: a page whose write-back failed counts as clean, and would be dropped.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <mutex>
#include <optional>
#include <span>
#include <vector>

#include "os/mapping.hpp"
#include "os/sync_owner.hpp"

namespace cinnabar::medium {

// From this size on, a write gains more from large folios than it costs to get them.
inline constexpr uint64_t kLargeWriteBytes = uint64_t{32} << 10;

// Writes the reserved blocks of a range of a new file in one go, which is several times faster than
// the steps of PageCache, and leaves them out of the cache. The file is mapped at `base`.
// Errors: io, disk_full.
Result<void> write_reserved_blocks(const os::File& file, std::byte* base, uint64_t offset,
                                   uint64_t length);

// How a stream writes the pages that it enters. Whole pages need not be read first.
enum class Writes : uint8_t { partial_pages, partial_pages_by_calls, whole_pages };

class PageCache {
  public:
    // `mapping` is a shared, writable mapping of the whole file. Both are valid during each call.
    PageCache(os::File file, std::span<std::byte> mapping, uint64_t segment_bytes);

    const os::File& file() const { return file_; }
    os::SyncOwner& syncs() const { return *syncs_; }
    // Otherwise any fault of a store may need a new block, and fails when the disk is full.
    bool overwrites_in_place() const { return overwrites_in_place_; }
    // The file has grown, and this mapping covers it now. The earlier ones remain valid.
    void grow(std::span<std::byte> mapping);
    // Returns nothing for an address outside of the mappings. It does not wait for the device.
    std::optional<uint64_t> offset_of(const std::byte* at) const;

    // Prepares a range of a mapping for small forces, and begins to read what follows it.
    void prepare(const std::byte* from, size_t length, Writes writes);
    // Prepares the catalogue, and keeps it in memory: the log reads it without probing. The open
    // calls it, and the close calls release_catalogue(). Errors: io, no_resource, no_memory.
    Result<void> prepare_catalogue(Bytes catalogue);
    void release_catalogue();
    // Begins to read the page of a free segment's headers; a fault would read its neighbours too.
    // Stale bytes there would be corruption (os/stale_blocks.hpp). Errors: io, disk_full.
    Result<void> prepare_headers(const std::byte* segment) const;
    // The caller is about to overwrite this range with a system call. It does not wait either.
    void make_way(const std::byte* from, size_t length);
    // As os::SyncOwner::write_back. The next sync reports a failure.
    void write_back(const std::byte* from, size_t length) const;

  private:
    using Clock = std::chrono::steady_clock;

    // A part of the file that is prepared in one step.
    struct Unit {
        enum class Pages : uint8_t { unknown, requested, unmapped_at_tail, mapped };

        Pages pages = Pages::unknown;
        bool has_written_blocks = false;
        bool is_cleared = false;
        uint32_t large_bytes = 0;  // Large writes have made way up to here.
        Clock::time_point since;   // For all states but the first.

        bool is_fresh() const;
    };

    // The caller of these holds the mutex.
    const std::span<std::byte>* mapping_of(const std::byte* at) const;
    void drop_large_folios(uint64_t unit);
    void request(uint64_t unit);
    void map(uint64_t unit, std::span<std::byte> mapping);
    bool try_clear(uint64_t unit);
    void unmap(uint64_t offset, uint64_t length) const;
    void read_ahead(uint64_t offset, uint64_t length) const;

    const Bytes first_mapping_;
    const os::File file_;
    const std::shared_ptr<os::SyncOwner> syncs_;
    const bool overwrites_in_place_;
    const uint64_t segment_bytes_;
    const bool may_expose_stale_blocks_;
    std::optional<os::LockedPages> locked_catalogue_;
    os::File direct_;  // It is opened with the pool, while descriptors are available.
    // The holder of the first may wait for the device, so no lazy append waits for it. A change of
    // mappings_ takes both.
    std::mutex mutex_;
    mutable SpinningMutex mappings_mutex_;
    std::vector<std::span<std::byte>> mappings_;  // The newest is the first.
    std::vector<Unit> units_;
    Clock::time_point last_prepared_for_calls_;
    bool synced_ = false;
};

}  // namespace cinnabar::medium
