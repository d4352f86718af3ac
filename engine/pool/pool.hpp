// The pool file: creating it, opening it, and its tables of streams and services. The file is a
// libpmemobj pool whose root holds one catalogue and few large extents (format/layout.hpp); this
// room is the only one that knows so. Everything here is cold: nothing is called per record.
//
// A Pool may be used by several threads; its table calls take a lock of their own. A file is open
// as one Pool at a time, even read-only; a PoolView reads it beside that one. In a child after
// fork, a Pool may only be destroyed, which unmaps the file and
// writes nothing. The child does not hold the lock (pool_lock.hpp).
#pragma once

#include <chrono>

#include "cinnabar/medium.hpp"
#include "os/durable_file.hpp"
#include "pool/mirror/compare_copies.hpp"

namespace cinnabar::pool {

inline constexpr uint32_t kSegmentsMin = 4;

struct CreateOptions {
    uint64_t pool_bytes = 0;               // of the whole file; rounded down to a page
    uint64_t segment_bytes = 0;            // a power of two
    uint32_t segments_min = kSegmentsMin;  // fewer are an error
    uint64_t max_pool_bytes = 0;           // 0: the pool does not grow by itself
    std::filesystem::path copy_of = {};    // A copy that root makes gets the owner of this file.
    bool overwrite_device = false;
};

// A pool whose file has become longer.
struct Grown {
    std::shared_ptr<const Space> space;  // It has the old segments, and the new ones after them.
    format::Superblock superblock;       // Only its extents are new.
    uint64_t file_bytes = 0;
    uint64_t mapped_bytes = 0;  // The length of the space's mappings.
};

// Puts content into a pool that has no name yet, by ordinary stores to its catalogue and to its
// segments. What it stored is durable before the pool has its name; on an error there is no pool.
using Fill = std::function<Result<void>(const Space& space)>;

struct OpenOptions {
    bool read_only = false;  // changes stay in this process; the file is never written
    Emulate emulate = Emulate::no;
    ModelledLatency modelled = {};
    std::chrono::milliseconds lock_timeout{0};  // how long to wait for another process
    bool accept_unsafe_shutdown = false;
    // How much an open for writing compares with a mirror. If it is empty, the mirror is ignored.
    std::optional<Scope> mirror_scope = Scope::recovery;
};

// The rest of a sentence that begins with the pool's name.
inline constexpr const char* kUnsafeShutdown =
    "was open during an unsafe shutdown of its device, so acknowledged records may be missing";

struct StreamInfo {
    uint32_t stream = 0;
    std::string name;
    bool shared = false;
    bool reserve = false;

    format::StreamRow entry() const;  // It has no checksum.
};

struct ServiceInfo {
    ServiceId service;
    uint32_t stream = 0;
    std::string name;
    uint32_t restored = 0;  // skip_lives
    bool owns_pool = false;
};

// The rows that are in use and verify.
std::vector<StreamInfo> streams_in(const Space& space);
std::vector<ServiceInfo> services_in(const Space& space);

// The smallest and the greatest pool_bytes that create() takes.
uint64_t pool_bytes_min(uint64_t segment_bytes, uint32_t segments = kSegmentsMin);
inline constexpr uint64_t kPoolBytesMax = uint64_t{255} << 30;
// The greatest pool that fits if `path` is a DAX device, and otherwise nothing.
std::optional<uint64_t> pool_bytes_on_device(const std::filesystem::path& path);

// Makes a pool file of mode 0600 with os::create_file, so `path` names a whole pool or nothing. It
// is durable at return. If `fill` is empty, the pool has no streams. A DAX device is erased, and
// gets its header last. Errors: invalid_argument, already_exists, not_found, permission, disk_full,
// cannot_map, io, locked, no_memory, no_resource, and those of `fill`.
Result<void> create_pool(const std::filesystem::path& path, const CreateOptions& options,
                         const Fill& fill = {});

class Mirror;

class Pool {
  public:
    // not_found, permission, not_a_pool, wrong_layout, truncated, unsupported_version, corrupt
    // (with the range), cannot_map, locked (naming the holder), io, invalid_argument (for writing,
    // not emulated, where PMEM_IS_PMEM_FORCE keeps libpmemobj from writing pages back). A file
    // whose head is not that of a pool is corrupt if a superblock verifies in it. A writable open
    // verifies every row and register and replaces a damaged copy of the superblock; a read-only
    // one takes both as they are, so that what can be read of a damaged pool can be saved.
    // An open for writing takes the name of either file of a mirrored pool, and reconciles the two.
    // Further errors: disk_full (blocks.hpp), no_memory, no_resource, unsafe_shutdown, mirror_lost,
    // mirror_mismatch.
    static Result<Pool> open(const std::filesystem::path& path, const OpenOptions& options);

    Pool(Pool&&) noexcept;
    Pool& operator=(Pool&&) noexcept;
    ~Pool();  // as close()

    // These hold until the pool is closed; nothing but close() may be called afterwards.
    const Space& space() const;  // as it was opened
    const MediumInfo& medium() const;
    const format::PoolId& id() const { return space().id; }
    const format::Superblock& superblock() const;
    uint64_t file_bytes() const;

    // A descriptor of the pool file, open for reading and writing also if the pool is read-only.
    // The pool owns it. It is -1 in a child after fork, and on SMB, where libpmemobj's lock allows
    // IO through the mapping only.
    int descriptor() const;
    os::File file_for_io() const;  // It has that descriptor.
    os::File file() const;         // For its status, on any file system.

    // Null if no mirror is in use.
    const Mirror* mirror() const;

    // What open found and survived, a sentence each.
    const std::vector<std::string>& notes() const;
    // An open for writing fails with unsafe_shutdown instead, unless the options accept it.
    bool had_unsafe_shutdown() const;

    // See FileWatch. The path of a read-only pool is not checked. Errors: replaced, mirror_lost,
    // failed (a table change could not be written).
    Result<void> check_content() const;
    Result<void> check_path() const;
    // Fails only if the pool's file was overwritten, or if it or the mirror was removed or
    // replaced. A failing device is left to the syncs. Errors: replaced, mirror_lost.
    Result<void> check_not_lost() const;

    // The pool remembers what its medium is now, for whoever opens it later. Not done by open: a
    // pool whose log turns out to be damaged is left as it was. From here on an earlier copy of a
    // mirror is stale. read_only, io.
    Result<void> keep_medium();

    // The size that a growth to `pool_bytes` comes to. Errors: invalid_argument, disk_full.
    Result<uint64_t> check_growth(uint64_t pool_bytes) const;
    // Makes the file as long as check_growth has said. The caller sets kGrownFeature before, and
    // stores the new extents afterwards. `present` is space(), or the result of the last growth.
    // One thread at a time. Errors: disk_full, io, no_memory, no_resource.
    Result<Grown> grow(const Space& present, uint64_t file_bytes);

    // Recovery calls it before it reads a range of the segments (os/reload.hpp).
    void settle(const std::byte* from, uint64_t length) const;

    // Call it once the log is recovered. Until then a PoolView waits.
    void admit_readers();

    // Table changes are durable at return, and whole or not at all after a crash. Each may return
    // read_only, and io or disk_full if a write fails. The next open then finds the change whole or
    // not at all, and all further changes return failed.
    //
    // Gives the stream a number that no stream of this pool ever had, also after a crash.
    // invalid_argument (name), already_exists, full.
    Result<uint32_t> add_stream(std::string_view name, bool shared, bool reserve = false);

    // not_found; pinned, naming its services, while it has any.
    Result<void> remove_stream(uint32_t stream);

    // A service of `stream` whose low-water mark is `mark` at once. Numbers of removed services
    // are used again. invalid_argument (name), not_found, already_exists, full.
    Result<ServiceId> add_service(uint32_t stream, std::string_view name, uint64_t mark);

    // not_found.
    Result<void> remove_service(ServiceId service);

    // The number of the service's new life: 1, then 2. not_found, full.
    Result<uint32_t> new_life(ServiceId service, bool claims_pool = false);

    // The next life gets a greater number than `last`, which `services()` tells from then on as
    // `restored`. not_found, invalid_argument (not above the lives that were begun).
    Result<void> skip_lives(ServiceId service, uint32_t last);
    // The service's last incarnation, if it began in a pool that this one is a copy of; else 0.
    uint32_t last_life_in_original(ServiceId service) const;

    // Runs `look` while no row changes.
    void hold_tables(const std::function<void()>& look) const;
    std::vector<StreamInfo> streams() const;
    std::vector<ServiceInfo> services() const;

    // A sync of the log has failed, so the next open must not trust the page cache. close() learns
    // of a failed write-back by itself, but not of a failed flush of the device's own cache.
    void note_failed_sync();

    // Unmaps the pool and lets others open it. A second call does nothing. Errors: replaced,
    // failed, and io or disk_full if any write-back of its files has failed since the open.
    Result<void> close();

  private:
    struct Impl;
    explicit Pool(std::unique_ptr<Impl> impl);

    std::unique_ptr<Impl> impl_;
};

// Errors: corrupt. `pool_name` is quoted.
Result<void> check_catalogue_readable(const Space& space, const std::string& pool_name);

}  // namespace cinnabar::pool
