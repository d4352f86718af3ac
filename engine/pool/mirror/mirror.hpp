// The mirror of a pool that is open for writing: its lock, its mappings, and what the pool writes
// to it beside the log. The log stores to the mappings itself (medium/mirrored_medium.hpp).
#pragma once

#include "pool/file/file_watch.hpp"
#include "pool/file/growth.hpp"
#include "pool/file/pool_lock.hpp"
#include "pool/mirror/mirror_files.hpp"

namespace cinnabar::pool {

class Mirror {
  public:
    // Locks the mirror of a locked pool, and reconciles the two. `named` is either file. Returns
    // null if the pool has no mirror. `reloads` says that the pool had to be reloaded from its
    // device, and so must the mirror. Errors: those of Pairing, PoolLock and reconcile.
    static Result<std::unique_ptr<Mirror>> open(const std::filesystem::path& named,
                                                const PoolLock& of_pool, Scope scope, bool reloads,
                                                std::chrono::steady_clock::time_point deadline);

    // The pool was refused with this error. It succeeds if the pool has got libpmemobj's bytes from
    // the mirror, and is worth another try. Errors: the same one; unsupported_version.
    Result<void> restore_pool(const Error& error);
    // libpmemobj has opened the pool, whose `space` gets the mirror. Errors: as Pool::open.
    Result<void> follow(const Probed& of_pool, Space& space);

    const std::filesystem::path& path() const { return file_.path(); }
    // These two hold after follow().
    const Probed& probed() const { return probed_; }
    const os::File& file() const { return file_; }
    const std::vector<Difference>& repaired() const { return repaired_; }

    // Stores bytes of the catalogue, durably. After a failure check_content() fails. Errors: io.
    Result<void> write(uint64_t offset, Bytes bytes);
    // Errors: io, disk_full (a write-back has failed since the open).
    Result<void> sync() const { return file_.sync(); }
    // Replaces the pages of a range that only one of the files can read. Errors: io.
    Result<void> replace_unreadable(const Space& space, ByteRange range) const;

    // These three are as in Growth. `grown` is the pool's, and gets the mirror's mapping.
    Result<uint64_t> check_growth(uint64_t present_bytes, uint64_t wanted_bytes) const;
    Result<void> resize(uint64_t present_bytes, uint64_t file_bytes);
    Result<void> add_segments(Grown& grown);

    // These are as in FileWatch. Errors: mirror_lost.
    Result<void> check_content() const;
    Result<void> check_path() const;

  private:
    Mirror(os::File pool, std::unique_ptr<PoolLock> lock)
        : pool_(std::move(pool)), lock_(std::move(lock)), file_(lock_->file()) {}
    Result<Probed> probe_and_borrow();
    Error lost(const std::string& predicate) const;

    const os::File pool_;
    const std::unique_ptr<PoolLock> lock_;
    const os::File file_;
    uint64_t catalogue_offset_ = 0;
    std::optional<Difference> borrowed_;  // The last of the ranges that probe_and_borrow() took.
    Probed probed_;
    std::vector<Difference> repaired_;
    std::unique_ptr<os::Mapping> mapping_;
    std::optional<Growth> growth_;
    std::optional<FileWatch> watch_;
    std::atomic<bool> has_failed_{false};
};

}  // namespace cinnabar::pool
