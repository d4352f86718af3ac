#include "pool/file/pool_lock.hpp"

#include <sys/file.h>
#include <sys/mman.h>

#include <thread>

#include "base/fork_guard.hpp"
#include "medium/domain.hpp"
#include "os/dax.hpp"
#include "os/file_system.hpp"
#include "os/sync_owner.hpp"
#include "pool/catalogue/find_catalogue.hpp"
#include "pool/file/place.hpp"
#include "pool/pmemobj/metadata.hpp"

namespace cinnabar::pool {

namespace {

using os::Descriptor;

// On overlayfs, opening for writing copies a file of a lower layer up. Locks belong to the
// overlay's inode, which is the same before and after the copy.
Descriptor open_pool_file(const std::filesystem::path& path, PoolLock::Access access) {
    return Descriptor::open(path, access == PoolLock::Access::write ? O_RDWR : O_RDONLY);
}

struct flock one_byte(off_t byte, short type) {
    struct flock range = {};
    range.l_type = type;
    range.l_whence = SEEK_SET;
    range.l_start = byte;
    range.l_len = 1;
    return range;
}

// Returns 0 or the error number.
int set_writer_byte(const Descriptor& file, short type) {
    struct flock byte = one_byte(kWriterLockByte, type);
    return TEMP_FAILURE_RETRY(::fcntl(file.get(), F_OFD_SETLK, &byte)) == 0 ? 0 : errno;
}

// Returns 0 or the error number.
int set_flock(const Descriptor& file, int operation) {
    return TEMP_FAILURE_RETRY(::flock(file.get(), operation | LOCK_NB)) == 0 ? 0 : errno;
}

// A descriptor that is open for reading can only take a read lock. That excludes writers, and the
// flock excludes the other holders of a read lock.
int lock_both_parts(const Descriptor& file, PoolLock::Access access, const os::FileSystem& place) {
    if (place.flock == os::Flock::separate) {
        const int number =
            set_writer_byte(file, access == PoolLock::Access::write ? F_WRLCK : F_RDLCK);
        const bool unsupported = number == EINVAL || number == ENOSYS || number == EOPNOTSUPP;
        if (number != 0 && !unsupported) return number;
    }
    // NFS grants an exclusive flock only to a descriptor that is open for writing.
    const int number = set_flock(file, LOCK_EX);
    return number == EBADF ? set_flock(file, LOCK_SH) : number;
}

}  // namespace

bool is_byte_locked(int file, off_t byte, short type) {
    struct flock range = one_byte(byte, type);
    return os::file_system_of(file).flock == os::Flock::separate &&
           ::fcntl(file, F_OFD_GETLK, &range) == 0 && range.l_type != F_UNLCK;
}

void lock_byte(int file, off_t byte, short type) {
    struct flock range = one_byte(byte, type);
    if (os::file_system_of(file).flock == os::Flock::separate) ::fcntl(file, F_OFD_SETLK, &range);
}

PoolLock::PoolLock()
    : run_(begin_life()), process_(::getpid()), cleanup_([this] { drop_in_child(); }) {}

// Closing alone would leave the lock to a child that was made without fork handlers. Such a child
// shares the lock with its parent, and must not release it.
PoolLock::~PoolLock() {
    const os::ForkBarrier barrier;
    if (lock_.valid() && alive_word().load() == run_ && ::getpid() == process_) {
        lock_byte(lock_.get(), kReadyLockByte, F_UNLCK);
        set_flock(lock_, LOCK_UN);
        set_writer_byte(lock_, F_UNLCK);
    }
    mapping_ = nullptr;
    lock_ = Descriptor(-1);
    file_ = Descriptor(-1);
    mapped_ = Descriptor(-1);
}

Result<std::unique_ptr<PoolLock>> PoolLock::acquire(const std::filesystem::path& path,
                                                    Access access,
                                                    std::chrono::steady_clock::time_point deadline,
                                                    bool is_patient) {
    const auto patience = std::max(deadline, deadline_after(kOpeningPatience));
    for (;;) {
        std::unique_ptr<PoolLock> lock(new PoolLock);
        lock->path_ = path;
        auto locked = lock->try_lock(path, access);
        if (locked) return lock;
        const auto until = is_patient && lock->met_inspector_ ? patience : deadline;
        lock.reset();
        if (locked.error().code != Errc::locked) return fail(std::move(locked.error()));
        if (std::chrono::steady_clock::now() >= until) return fail(locked_error(path));
        std::this_thread::sleep_for(kLockPoll);
    }
}

Result<void> PoolLock::try_lock(const std::filesystem::path& path, Access access) {
    const std::string name = quoted(path);
    const auto status = os::status_of(path);
    if (!status) return os::failed_to("open", path);
    // Opening another device or a FIFO can block, or have effects.
    if (!os::is_file_or_dax_device(status))
        return fail(Errc::not_a_pool, name + " " + why_no_pool(status->st_mode));

    const os::ForkBarrier barrier;
    lock_ = open_pool_file(path, access);
    if (!lock_.valid()) return os::failed_to("open", path);
    const os::FileSystem place = os::file_system_of(lock_.get());
    met_inspector_ = is_byte_locked(lock_.get(), kInspectorLockByte, F_WRLCK);
    const int number = lock_both_parts(lock_, access, place);
    if (number == EAGAIN || number == EACCES) {
        met_inspector_ |= is_byte_locked(lock_.get(), kInspectorLockByte, F_WRLCK);
        return fail(Errc::locked, name);
    }
    if (number != 0) return fail(os::system_error(number, "lock " + name));

    // A descriptor that was opened before the lock could refer to a stale lower layer.
    mandatory_ = place.flock == os::Flock::mandatory_range;
    file_ = mandatory_ ? lock_.duplicate() : open_pool_file(path, access);
    if (!file_.valid()) return os::failed_to("open", path);
    syncs_ = std::make_shared<os::SyncOwner>(lock_.get(), path);
    if (!mandatory_) syncs_->write_back_through(file_.get());
    if (!is_at(path))
        return fail(Errc::io, name + " was replaced while it was being opened; try again");
    return {};
}

bool PoolLock::is_at(const std::filesystem::path& path) const {
    const auto named = os::status_of(path);
    return os::is_same_file(named, os::File(lock_.get(), {}).status()) &&
           os::is_same_file(named, file().status());
}

Result<os::File> PoolLock::open_for_mapping() {
    if (mandatory_) return file();
    const os::ForkBarrier barrier;
    mapped_ = Descriptor::open(path_, O_RDWR | O_NONBLOCK);
    if (!mapped_.valid()) return os::failed_to("open", path_);
    syncs_->note_separate_mappings();
    os::File opened(mapped_.get(), path_, syncs_);
    if (os::is_same_file(opened.status(), file().status())) return opened;
    return fail(Errc::io, quoted(path_) + " was replaced while it was being opened; try again");
}

// Directly mapped memory has no page cache.
Result<void> PoolLock::reload() {
    if (os::dax_device_of(file().status()) || medium::find_domain(file_.get()) != Domain::page)
        return {};
    auto begun = os::Reload::begin(file());
    if (!begun) return fail(std::move(begun.error()));
    reload_ = std::move(*begun);
    if (!reload_) return {};
    // Without a plausible offset, the catalogue will be searched for.
    const uint64_t stated = stated_catalogue_offset(file());
    const bool is_plausible =
        has_layout_name(file()).value_or(false) && stated != 0 && stated < kCatalogueEndMax;
    return reload_->settle(
        {0, is_plausible ? stated + sizeof(format::Catalogue) : kCatalogueEndMax});
}

void PoolLock::settle(ByteRange range) const {
    if (!reload_) return;
    if (auto done = reload_->settle(range); !done) syncs_->record(std::move(done.error()));
}

void PoolLock::admit_readers() {
    reload_.reset();
    lock_byte(lock_.get(), kReadyLockByte, F_WRLCK);
}

void PoolLock::hand_over_flock() {
    set_flock(lock_, LOCK_UN);
}

void PoolLock::take_back_flock() {
    set_flock(lock_, LOCK_EX);
}

void PoolLock::replace_in_children(void* base, size_t length) {
    const os::ForkBarrier barrier;
    mapping_ = base;
    mapping_bytes_ = length;
}

void PoolLock::drop_in_child() {
    if (mapping_ != nullptr &&
        ::mmap(mapping_, mapping_bytes_, PROT_READ | PROT_WRITE,
               MAP_FIXED | MAP_PRIVATE | MAP_NORESERVE, file_.get(), 0) == MAP_FAILED)
        os::revoke_mapping(mapping_, mapping_bytes_);
    lock_ = Descriptor(-1);
    file_ = Descriptor(-1);
    mapped_ = Descriptor(-1);
}

Error locked_error(const std::filesystem::path& path) {
    struct stat status = {};
    ::stat(path.c_str(), &status);
    return {Errc::locked,
            quoted(path) + " is open in " + os::lock_holder(status) +
                "; wait until that process closes it",
            std::nullopt, std::nullopt};
}

}  // namespace cinnabar::pool
