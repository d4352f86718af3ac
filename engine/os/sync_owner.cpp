#include "os/sync_owner.hpp"

#include <sys/mman.h>
#include <sys/uio.h>

#include "base/memory_shortage.hpp"
#include "base/system_page.hpp"
#include "os/cache_drops.hpp"
#include "os/file.hpp"
#include "os/file_system.hpp"
#include "os/thread.hpp"

namespace cinnabar::os {

constinit std::atomic<uint64_t> cache_drops = 0;

namespace {

constexpr ByteRange kWholeFile{0, INT64_MAX};

int error_of(int64_t result) {
    return result < 0 ? errno : 0;
}

// On overlayfs sync_file_range does nothing, but a mapping is one of the real file. If the system
// refuses the mapping or the call, the next sync writes the pages.
int write_back_range(int descriptor, ByteRange range) {
    const auto begin = static_cast<off_t>(whole_pages_of(range.offset_bytes));
    const uint64_t length = range.offset_bytes % system_page_bytes() + range.length_bytes;
    if (file_system_of(descriptor).name != "overlayfs") {
        const int number = error_of(::sync_file_range(
            descriptor, begin, static_cast<off_t>(length),
            SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER));
        return code_of(number) == Errc::disk_full || number == EIO ? number : 0;
    }
    void* const pages = ::mmap(nullptr, length, PROT_NONE, MAP_SHARED, descriptor, begin);
    if (pages == MAP_FAILED) return 0;
    const int number = error_of(::msync(pages, length, MS_SYNC));
    ::munmap(pages, length);
    return number;
}

// A write that is short, or that the system does not know, is repeated the ordinary way.
int write_and_sync(int descriptor, uint64_t offset, Bytes bytes) {
    const iovec part{const_cast<std::byte*>(bytes.data()), bytes.size()};
    const ssize_t count =
        TEMP_FAILURE_RETRY(::pwritev2(descriptor, &part, 1, static_cast<off_t>(offset), RWF_DSYNC));
    if (count == std::ssize(bytes)) return 0;
    if (count < 0 && errno != EOPNOTSUPP && errno != ENOSYS) return errno;
    if (write_within_limit(descriptor, offset, bytes) < 0) return errno;
    return error_of(::fdatasync(descriptor));
}

}  // namespace

SyncOwner::SyncOwner(int descriptor, std::filesystem::path path)
    : path_(std::move(path)), own_{descriptor} {}

void SyncOwner::write_back_through(int descriptor) {
    separate_write_backs_.descriptor = descriptor;
    of_write_backs_ = &separate_write_backs_;
}

// An error must not be lost for lack of memory for its message.
template <class Call>
Result<void> SyncOwner::run(Description& description, ByteRange range, const char* verb,
                            const Call& call) {
    if (has_failed()) return status();
    const NoCancellation while_others_may_wait;
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    {
        const WritablePages::Exclusion no_stores(writable_pages_, range);
        const std::shared_lock running(description.running);
        if (const int number = call(description.descriptor); number != 0)
            record(failed_to(verb, path_, number).value());
    }
    const std::lock_guard await_overlapping_calls(description.running);
    return status();
}

Result<void> SyncOwner::sync() {
    return run(own_, kWholeFile, "sync", [](int file) { return error_of(::fdatasync(file)); });
}

Result<void> SyncOwner::sync_pages(Bytes mapped, uint64_t offset) {
    return run(*of_mappings_, {offset, mapped.size()}, "msync",
               [mapped](int) { return error_of(sync_mapping(mapped)); });
}

Result<void> SyncOwner::write_through(uint64_t offset, Bytes bytes) {
    if (!is_allowed_size(offset + bytes.size())) return failed_to("write", path_, EFBIG);
    return run(own_, {offset, bytes.size()}, "write",
               [&](int file) { return write_and_sync(file, offset, bytes); });
}

Result<void> SyncOwner::write_back(ByteRange range) {
    return run(*of_write_backs_, range, "write",
               [range](int file) { return write_back_range(file, range); });
}

void SyncOwner::drop_cache(ByteRange range) {
    const WritablePages::Exclusion no_stores(writable_pages_,
                                             range.length_bytes == 0 ? kWholeFile : range);
    ++cache_drops;
    ::posix_fadvise(of_write_backs_->descriptor, static_cast<off_t>(range.offset_bytes),
                    static_cast<off_t>(range.length_bytes), POSIX_FADV_DONTNEED);
    ++cache_drops;
}

Result<void> SyncOwner::sync_past_old_errors() {
    const bool is_clean = ::fdatasync(own_.descriptor) == 0;
    if (of_write_backs_ != &own_) ::fdatasync(of_write_backs_->descriptor);
    return is_clean ? status() : sync();
}

void SyncOwner::record(Error error) {
    const std::lock_guard lock(first_error_mutex_);
    if (has_failed()) return;
    first_error_ = std::move(error);
    has_failed_.store(true);
}

Result<void> SyncOwner::status() const {
    return has_failed() ? Result<void>(fail(first_error_)) : Result<void>();
}

int sync_with_metadata(int descriptor) {
    return ::fsync(descriptor);
}

int sync_file_system(int descriptor) {
    return ::syncfs(descriptor);
}

void start_write_back(int descriptor) {
    ::sync_file_range(descriptor, 0, 0, SYNC_FILE_RANGE_WRITE);
}

int sync_mapping(Bytes mapped) {
    const NoCancellation while_others_may_wait;
    const size_t into_page = reinterpret_cast<uintptr_t>(mapped.data()) % system_page_bytes();
    return ::msync(const_cast<std::byte*>(mapped.data() - into_page), into_page + mapped.size(),
                   MS_SYNC);
}

}  // namespace cinnabar::os
