// The lock that keeps a pool file open in one place at a time. FORMAT.md, section 12, specifies it.
//
// It has two parts, both taken on one descriptor that is never mapped:
// - An open-file-description lock on one byte is held for the whole time.
// - An exclusive flock excludes programs that know only libpmemobj's lock, and names this process
//   in /proc/locks. libpmemobj insists on taking the flock itself, so it is handed over for that.
//
// A child of fork() keeps neither part (fork_cleanup.hpp).
//
// The lock also has the one owner of the file's syncs (os/sync_owner.hpp). Forces, write-backs and
// all other syncs have an open file description each, so that they do not wait for each other.
#pragma once

#include <algorithm>
#include <chrono>

#include "os/file.hpp"
#include "os/fork_cleanup.hpp"
#include "os/reload.hpp"

namespace cinnabar::pool {

// The offset of the locked byte. It is after the end of every pool, so that the lock obstructs no
// IO where locks are mandatory.
inline constexpr off_t kWriterLockByte = off_t{1} << 62;
// A writer also locks this byte once it has recovered the log.
inline constexpr off_t kReadyLockByte = kWriterLockByte + 1;
// A reader locks this byte for the moment in which it holds the pool's lock.
inline constexpr off_t kInspectorLockByte = kWriterLockByte + 2;

// How long an open waits for another one that is in progress, whatever its own timeout.
inline constexpr std::chrono::seconds kOpeningPatience{10};

// How often a lock that another holds is tried again.
inline constexpr std::chrono::milliseconds kLockPoll{10};

// A year is for ever, and can be added to the present.
inline std::chrono::steady_clock::time_point deadline_after(std::chrono::milliseconds timeout) {
    constexpr std::chrono::milliseconds kForEver = std::chrono::hours(24 * 365);
    return std::chrono::steady_clock::now() + std::min(timeout, kForEver);
}

// Whether another open file description has locked the byte in a way that excludes `type`. It is
// false on a file system that has no such locks.
bool is_byte_locked(int file, off_t byte, short type);
// Sets or releases a lock, if the file system has such locks.
void lock_byte(int file, off_t byte, short type);

class PoolLock {
  public:
    // How the file is opened. The lock is exclusive in both cases.
    enum class Access { read, write };

    // Tries until `deadline`, and at least once. If it is patient, it also waits for readers that
    // are inspecting the pool.
    // Errors: locked (naming the holder), not_found, permission, not_a_pool (wrong kind), io.
    static Result<std::unique_ptr<PoolLock>> acquire(const std::filesystem::path& path,
                                                     Access access,
                                                     std::chrono::steady_clock::time_point deadline,
                                                     bool is_patient = true);

    PoolLock(const PoolLock&) = delete;
    PoolLock& operator=(const PoolLock&) = delete;
    ~PoolLock();

    // The locked file, for IO and mappings, which do not prolong the lock. Its descriptor is -1 in
    // a child of fork().
    os::File file() const { return {file_.get(), path_, syncs_}; }

    // Opens the file once more for writing, until this object goes. Errors: io, no_resource.
    Result<os::File> open_for_mapping();

    // As os::Reload::begin. It settles libpmemobj's bytes and the catalogue.
    Result<void> reload();
    // Settles a range of the segments, if the file was reloaded. Only an open may call it. The next
    // sync reports a failure.
    void settle(ByteRange range) const;
    // Whether the cache may still differ from the device, because the log has not been recovered.
    bool is_unsettled() const { return reload_ != nullptr; }

    // Whether the file system refuses IO through all descriptors but the one that holds the flock.
    bool is_mandatory() const { return mandatory_; }

    // Whether `path` still names the locked file.
    bool is_at(const std::filesystem::path& path) const;

    // The log is recovered. This lets readers in other processes open the pool.
    void admit_readers();

    // Releases the flock for libpmemobj, which is about to open the file.
    void hand_over_flock();

    // Takes the flock again if libpmemobj has lost it. libpmemobj closes its descriptor and relies
    // on its mapping to keep the flock, which a mapping on overlayfs does not do.
    void take_back_flock();

    // Names the log's mapping, which may keep libpmemobj's flock. A child of fork() gets a private
    // mapping of the file in its place: records stay readable there, and stores do not reach the
    // file.
    void replace_in_children(void* base, size_t length);

  private:
    PoolLock();
    Result<void> try_lock(const std::filesystem::path& path, Access access);
    void drop_in_child();

    const uint32_t run_;
    const pid_t process_;
    std::filesystem::path path_;
    os::Descriptor lock_{-1};
    os::Descriptor file_{-1};
    os::Descriptor mapped_{-1};
    std::shared_ptr<os::SyncOwner> syncs_;
    std::unique_ptr<os::Reload> reload_;
    bool mandatory_ = false;
    bool met_inspector_ = false;
    void* mapping_ = nullptr;
    size_t mapping_bytes_ = 0;
    os::ForkCleanup cleanup_;
};

// The error for a pool that is open elsewhere. It names the holder if /proc/locks shows one.
Error locked_error(const std::filesystem::path& path);

}  // namespace cinnabar::pool
