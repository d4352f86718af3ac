// Writes into the page cache of a pool on a disk with system calls instead of through its mapping.
//
// Write-back protects each page that it writes, so a store through the mapping takes a fault for
// each page after every force. A system call takes none. It changes the same cached pages, so
// readers, a killed process and msync treat both alike.
//
// Unlike a store, a system call can fail after the frame has its LSN. The failure is recorded
// before the frame is published, and every later sync reports it. Any thread may call the methods.
//
// A store raises SIGBUS if its fault fails, as it does once the file system has shut down. So the
// fault for the first store to a page after each sync is taken in a system call, and its failure is
// recorded in the same way.
#pragma once

#include <array>
#include <atomic>
#include <mutex>
#include <span>
#include <string>
#include <vector>

#include "medium/page_cache.hpp"
#include "seam/medium.hpp"

namespace cinnabar::medium {

// Memory in which frames are put together for a system call. It is empty if there is none.
std::span<std::byte> staging_of_this_thread();

class FileWrites {
  public:
    // Call it before all other methods. The cache outlives this object.
    void add(PageCache& cache) { caches_.push_back(&cache); }

    // These are as in Medium. They return false if the caller must use the mapping instead.
    bool store_frame(std::byte* to, const FrameWords& header, std::span<const Bytes> parts,
                     uint32_t seed, StoreKind kind);
    bool copy(std::byte* to, Bytes from);

    // Takes the faults for a store through the mapping. If it returns false, the store is left out.
    bool make_writable(const std::byte* to, uint64_t length);
    // A sync has protected the pages that it has written.
    void note_sync();

    // Small frames are then written with system calls too.
    bool has_one_frame_per_sync() const { return had_one_frame_.load(std::memory_order_relaxed); }
    const std::atomic<bool>& has_failed() const { return has_failed_; }
    // Errors: io (a write has failed).
    Result<void> status() const;

  private:
    struct Target {
        PageCache* cache = nullptr;
        uint64_t offset = 0;
    };

    // Returns whether the frame is likely to be the only one of its sync.
    bool count_frame();
    Target target_of(const std::byte* to, uint64_t length) const;
    void prepare_large_write(const Target& target, const std::byte* to, uint64_t length);
    void write(const Target& target, uint64_t at, Bytes bytes);
    void record_failure(std::string message);

    std::vector<PageCache*> caches_;
    // Where the last large frames ended, for a few streams and their mirrors.
    std::array<std::atomic<uintptr_t>, 8> last_large_ends_ = {};
    std::atomic<size_t> next_large_{0};
    std::array<std::atomic<uintptr_t>, 31> writable_pages_ = {};  // By their number's remainder.
    std::atomic<size_t> frames_since_sync_{0};
    std::atomic<bool> had_one_frame_{false};  // That is about the last sync with any.
    std::atomic<bool> has_failed_{false};
    std::once_flag first_failure_;
    Error failure_ = {};  // It is written before has_failed_.
};

}  // namespace cinnabar::medium
