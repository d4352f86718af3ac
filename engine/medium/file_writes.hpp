// Writes into the page cache of a pool on a disk with system calls instead of through its mapping.
//
// Write-back protects each page that it writes, so a store through the mapping takes a fault for
// each page after every force. A system call takes none. It changes the same cached pages, so
// readers, a killed process and msync treat both alike.
//
// Unlike a store, a system call can fail after the frame has its LSN. The failure is recorded
// before the frame is published, and every later sync reports it. Any thread may call the methods.
#pragma once

#include <array>
#include <atomic>
#include <mutex>
#include <span>
#include <vector>

#include "medium/page_cache.hpp"
#include "seam/medium.hpp"

namespace cinnabar::medium {

class FileWrites {
  public:
    // Call it before all other methods. The cache outlives this object.
    void add(PageCache& cache) { caches_.push_back(&cache); }

    // These are as in Medium. They return false if the caller must use the mapping instead.
    bool store_frame(std::byte* to, const FrameWords& header, std::span<const Bytes> parts,
                     uint32_t seed, StoreKind kind);
    bool copy(std::byte* to, Bytes from);

    const std::atomic<bool>& has_failed() const { return has_failed_; }
    // Errors: io (a write has failed).
    Result<void> status() const;

  private:
    struct Target {
        PageCache* cache = nullptr;
        uint64_t offset = 0;
    };

    Target target_of(const std::byte* to, uint64_t length) const;
    void write(const Target& target, uint64_t at, Bytes bytes);

    std::vector<PageCache*> caches_;
    // Where the last large frames ended, for a few streams and their mirrors.
    std::array<std::atomic<uintptr_t>, 8> last_large_ends_ = {};
    std::atomic<size_t> next_large_{0};
    std::atomic<bool> has_failed_{false};
    std::once_flag first_failure_;
    Error failure_ = {};  // It is written before has_failed_.
};

}  // namespace cinnabar::medium
