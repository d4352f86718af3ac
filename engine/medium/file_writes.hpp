// Writes into the page cache of a pool on a disk, and of its mirror, so that a failure is an error
// and not a signal.
//
// A write-back protects each page that it writes, so a store through the mapping takes a fault for
// each page after every force. A system call takes none, but costs as much as twenty small stores.
// Small frames that can share a fault therefore go through the mapping, where that is safe
// (os/writable_pages.hpp), and all else by system calls. Both change the same cached pages, so
// readers, a killed process and msync treat them alike.
//
// A write can fail after the frame has its LSN. The file's SyncOwner records the failure before the
// frame is published, and every later sync reports it. Any thread may call the methods.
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
// The sync of a pool on tmpfs, which has no FileWrites.
Result<void> sync_in_memory(Bytes mapped);

class FileWrites {
  public:
    // Call it before all other methods. The cache outlives this object.
    void add(PageCache& cache) { caches_.push_back(&cache); }

    // These are as in Medium. The sync fails if a write or a sync of either file has.
    void store_frame(std::byte* to, const FrameWords& header, std::span<const Bytes> parts,
                     uint32_t seed, StoreKind kind);
    void store_word(uint64_t& word, uint64_t value) {
        store_word(word, value, os::WritablePages::kProofLasts);
    }
    void store_pair(uint64_t* words, uint64_t first, uint64_t second);
    void copy(std::byte* to, Bytes from);
    void zero(std::byte* to, size_t length);
    Result<void> sync(Bytes mapped);
    // As store_word, unless the word is greater already. It announces a sync that has just
    // succeeded.
    void raise_word(uint64_t& word, uint64_t value);

    // Small frames are then written with system calls too.
    bool has_one_frame_per_sync() const { return had_one_frame_.load(std::memory_order_relaxed); }
    bool has_failed() const {
        return caches_.front()->syncs().has_failed() || caches_.back()->syncs().has_failed();
    }

  private:
    // One of a mirrored pair of files may be in memory, and has no cache then.
    struct Target {
        std::byte* to = nullptr;
        uint64_t length = 0;
        PageCache* cache = nullptr;
        uint64_t offset = 0;
    };

    Target target_of(std::byte* to, uint64_t length) const;
    // `store` goes through the mapping. The first returns false if a system call must do it.
    template <class Store>
    bool try_store(const Target& target, const Store& store,
                   std::chrono::microseconds proof_lasts = os::WritablePages::kProofLasts);
    template <class Store>
    void store_without_call(const Target& target, const Store& store);
    void store_word(uint64_t& word, uint64_t value, std::chrono::microseconds proof_lasts);
    static bool accepts_calls(const Target& target);
    void write_frame(const Target& target, std::span<std::byte> staging, const FrameWords& header,
                     std::span<const Bytes> parts, uint32_t seed);
    void prepare_large_write(const Target& target);
    static void write(const Target& target, uint64_t at, Bytes bytes);
    void record_failed_store(const Target& target);
    // Returns whether the frame is likely to be the only one of its sync.
    bool count_frame();

    std::vector<PageCache*> caches_;
    os::WritablePages pages_without_cache_;
    std::mutex raising_;
    // Where the last large frames ended, for a few streams and their mirrors.
    std::array<std::atomic<uintptr_t>, 8> last_large_ends_ = {};
    std::atomic<size_t> next_large_{0};
    std::atomic<size_t> frames_since_sync_{0};
    std::atomic<bool> had_one_frame_{false};  // That is about the last sync with any.
};

}  // namespace cinnabar::medium
