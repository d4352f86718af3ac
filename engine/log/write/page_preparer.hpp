// Prepares the pages of a pool, and of its mirror, before the log stores to them. Any thread may
// call it.
#pragma once

#include <cstddef>
#include <memory>
#include <mutex>
#include <optional>

#include "medium/file_writes.hpp"
#include "pool/pool.hpp"

namespace cinnabar::log {

class PagePreparer {
  public:
    // The pool must be open during each call.
    explicit PagePreparer(const pool::Pool& pool);

    bool is_for_disk() const { return cache_ || mirror_cache_; }
    bool is_for_two_disks() const { return cache_ && mirror_cache_; }
    // Returns null unless a file is on a disk.
    medium::FileWrites* file_writes() { return is_for_disk() ? &writes_ : nullptr; }

    // These take addresses in the pool. The first five are for a disk, as in PageCache.
    void prepare(const std::byte* from, size_t length, medium::Writes writes);
    Result<void> prepare_catalogue(Bytes catalogue);
    void release_catalogue();
    Result<void> prepare_headers(const std::byte* segment) const;
    void write_back(const std::byte* from, size_t length) const;
    void prefault(std::byte* from, size_t length) const;
    // Maps the pages for writing, and touches none. Other threads may be storing to them.
    void populate(const std::byte* from, size_t length) const;
    void grow(const pool::Grown& grown);

  private:
    // Returns null if there is no mirror.
    std::byte* in_mirror(const std::byte* from) const;

    std::optional<medium::PageCache> cache_;
    std::optional<medium::PageCache> mirror_cache_;
    medium::FileWrites writes_;
    mutable std::mutex mutex_;
    std::shared_ptr<const pool::Space> space_;
};

}  // namespace cinnabar::log
