// The mapping of a pool file, which libpmemobj makes as a rule.
//
// libpmemobj refuses two kinds of sound pool: a copy of one that this process has open, and one
// that was open during an unsafe shutdown. A read-only open maps those itself, without rolling back
// an interrupted change of a table row. An open for writing removes the reason from the header
// first.
//
// The caller holds the PoolLock and a ForkBarrier during each call.
#pragma once

#include "os/mapping.hpp"
#include "pool/pmemobj/object_pool.hpp"
#include "pool/pool.hpp"

namespace cinnabar::pool {

// Whether the process can map a pool of this size and give libpmemobj its working memory. When an
// allocation fails there, libpmemobj reports corruption or loops for ever.
bool has_memory_for_pool(uint64_t file_bytes);

class PoolMapping {
  public:
    // The file has passed the probe. Errors: as Pool::open.
    static Result<PoolMapping> open(const os::File& file, uint64_t file_bytes,
                                    const OpenOptions& options);

    // Null once the mapping is closed or abandoned. The owner has to do one of the two.
    std::byte* base() const { return base_; }
    // Only for a pool that is open for writing.
    ObjectPool& pmemobj() { return pmemobj_; }
    bool had_unsafe_shutdown() const { return had_unsafe_shutdown_; }

    void close(const std::filesystem::path& path);
    // Gives the mapping up without any access to it. libpmemobj keeps pointers in the mapped file,
    // and must not follow them in a forked child or after the file was overwritten.
    void abandon();

  private:
    ObjectPool pmemobj_;
    std::unique_ptr<os::Mapping> own_;  // It is set if libpmemobj has refused the pool.
    std::byte* base_ = nullptr;
    size_t bytes_ = 0;
    bool had_unsafe_shutdown_ = false;
};

}  // namespace cinnabar::pool
