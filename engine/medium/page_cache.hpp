// Prepares the page cache of a pool on a disk, so that a small force writes only the blocks that it
// touched. Two things would otherwise make it write more:
//   - A store through a mapping dirties its whole folio. Readahead and large writes, by cat or cp
//     for example, leave folios of up to 2 MiB in the cache.
//   - The first write to a block that fallocate reserved also changes the file's extent tree, which
//     costs a journal commit.
// So each chunk of the file is dropped from the cache and read again as single pages, and its
// reserved blocks are written once. The pages stay mapped, which keeps other programs from
// replacing them.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <mutex>
#include <optional>
#include <span>
#include <vector>

namespace cinnabar::medium {

class PageCache {
  public:
    // `mapping` is a shared, writable mapping of the whole file. `file` must not share the
    // mapping's open file description, so that its syncs do not consume the mapping's write-back
    // errors. Both must be valid during each call of prepare().
    PageCache(int file, std::span<std::byte> mapping);

    // The file has grown, and this mapping covers it now. The earlier ones remain valid.
    void grow(std::span<std::byte> mapping);

    // Prepares every chunk that the range of the mapping touches. This is only an optimisation: it
    // changes no byte, whatever other threads store meanwhile, and it ignores failures. It must not
    // be called before recovery has made durable what it accepts, because a page whose write-back
    // failed counts as clean and would be dropped. Any thread may call it.
    void prepare(const std::byte* from, size_t length);

  private:
    using Clock = std::chrono::steady_clock;

    void prepare_chunk(uint64_t offset, uint64_t length, bool first_time);
    bool dirty_unwritten_blocks(uint64_t offset, uint64_t length);

    const int file_;
    std::mutex mutex_;
    std::vector<std::span<std::byte>> mappings_;                 // The newest is the first.
    std::span<std::byte> mapping_;                               // The one that is being prepared.
    std::vector<std::optional<Clock::time_point>> prepared_at_;  // By chunk.
    bool synced_ = false;
};

}  // namespace cinnabar::medium
