// The mapping of a pool file, and libpmemobj's handle of the pool.
//
// If a sync of the file can fail, the log gets a mapping of its own, and libpmemobj opens a
// WorkingCopy. libpmemobj opens the file itself, "in place", in these cases:
//   - The file is on tmpfs or mapped with DAX, where no sync fails. The log uses that mapping.
//   - The file is on SMB, which allows IO only to the holder of the lock. The same holds there.
//   - The file is on a memory device without DAX, whose unsafe shutdowns only libpmemobj sees.
//   - The process cannot make a file in memory.
// In the last three, a failed write ends the process with a message. If libpmemobj refuses the file
// because it cannot check its device, it gets a WorkingCopy after all.
//
// libpmemobj refuses two kinds of sound pool: a copy of one that this process has open in place,
// and one that was open during an unsafe shutdown. A read-only open maps those itself, without
// rolling back an interrupted change of a table row. An open for writing removes the reason from
// the header first.
//
// One thread at a time. The caller holds a ForkBarrier while it opens, closes or abandons.
#pragma once

#include "os/abort_notice.hpp"
#include "os/mapping.hpp"
#include "pool/file/pool_lock.hpp"
#include "pool/pmemobj/probe.hpp"
#include "pool/pmemobj/working_copy.hpp"
#include "pool/pool.hpp"

namespace cinnabar::pool {

// Whether the process can map a pool of this size and give libpmemobj its working memory. When an
// allocation fails there, libpmemobj reports corruption or loops for ever.
bool has_memory_for_pool(uint64_t file_bytes);

// The line for an AbortNotice around libpmemobj's writes to this file.
std::string abort_notice_for(const std::filesystem::path& path);

class PoolMapping {
  public:
    // The lock outlives the mapping. The owner has to close or abandon it. It checks the lanes.
    // Errors: as Pool::open.
    static Result<std::unique_ptr<PoolMapping>> open(PoolLock& lock, const Probed& probed,
                                                     const OpenOptions& options);

    std::byte* base() const { return own_ ? own_->base() : pmemobj_base(); }
    // Later mappings of the file are made through this descriptor.
    const os::File& mapped_file() const { return mapped_file_; }
    bool is_in_place() const { return !copy_; }
    bool had_unsafe_shutdown() const { return had_unsafe_shutdown_; }
    // For a pool on persistent memory, a note if an unsafe shutdown would go unnoticed.
    std::optional<std::string> note_on_shutdowns() const;

    // These two change the catalogue of a pool that is open for writing, durably. A crash may tear
    // the first, and the second is atomic. After an error the mapping must be abandoned.
    // Errors: io, disk_full.
    Result<void> store(uint64_t offset, Bytes value);
    Result<void> change(uint64_t offset, Bytes value);

    // Errors: io, disk_full. The mapping is gone in any case.
    Result<void> close();
    // Gives the mapping up without any access to the file. libpmemobj keeps pointers in what it has
    // mapped, and must not follow them in a forked child or after the file was overwritten.
    void abandon(bool is_in_child);

  private:
    PoolMapping(PoolLock& lock, const Probed& probed, bool read_only);
    std::byte* pmemobj_base() const { return reinterpret_cast<std::byte*>(pmemobj_.handle()); }
    uint64_t pmemobj_bytes() const { return copy_ ? copy_->bytes() : bytes_; }
    std::unique_ptr<os::AbortNotice> notice() const;
    Result<void> map_for_log();
    Result<void> map_shared();
    Result<void> open_pmemobj(const OpenOptions& options);
    Result<ObjectPool> try_open();
    Result<ObjectPool> open_without_device_checks();
    Result<void> map_privately();

    PoolLock& lock_;
    const uint64_t bytes_;
    const uint64_t catalogue_offset_;
    const Domain domain_;
    const bool read_only_;
    const bool can_sync_fail_;
    const bool is_on_memory_device_;
    os::File mapped_file_;
    std::optional<WorkingCopy> copy_;
    ObjectPool pmemobj_;  // It is not open if libpmemobj has refused a read-only open.
    std::unique_ptr<os::Mapping> own_;
    os::KnownMapping known_;  // These two are about libpmemobj's mapping.
    std::optional<os::ForkCleanup> cleanup_;
    bool had_unsafe_shutdown_ = false;
};

}  // namespace cinnabar::pool
