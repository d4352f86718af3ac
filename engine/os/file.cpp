#include "os/file.hpp"

#include <sys/mman.h>
#include <sys/random.h>
#include <sys/resource.h>
#include <sys/sysmacros.h>

#include <array>

#include "os/dax.hpp"
#include "os/sync_owner.hpp"

namespace cinnabar::os {

namespace {

// Older container runtimes refuse statx.
std::optional<struct stat> brief_status_at(int folder, const char* path, int flags) {
    struct statx found = {};
    struct stat status = {};
    if (::statx(folder, path, flags, STATX_TYPE | STATX_INO | STATX_NLINK | STATX_SIZE, &found) !=
        0)
        return ::fstatat(folder, path, &status, flags) == 0 ? std::optional(status) : std::nullopt;
    status.st_dev = makedev(found.stx_dev_major, found.stx_dev_minor);
    status.st_ino = found.stx_ino;
    status.st_mode = found.stx_mode;
    status.st_nlink = found.stx_nlink;
    status.st_size = static_cast<off_t>(found.stx_size);
    return status;
}

}  // namespace

Descriptor Descriptor::open(const std::filesystem::path& path, int flags, mode_t mode) {
    return adopt(::open(path.c_str(), flags | O_CLOEXEC | O_NOCTTY, mode));
}

Descriptor Descriptor::open_at(int directory, const char* name, int flags, mode_t mode) {
    return adopt(::openat(directory, name, flags | O_CLOEXEC | O_NOCTTY, mode));
}

Descriptor Descriptor::adopt(int number) {
    Descriptor file(number);
    return file.valid() && file.get() <= STDERR_FILENO ? file.duplicate() : std::move(file);
}

Descriptor Descriptor::duplicate() const {
    return Descriptor(::fcntl(number_, F_DUPFD_CLOEXEC, STDERR_FILENO + 1));
}

ssize_t read_at(int descriptor, uint64_t offset, std::span<std::byte> to) {
    size_t done = 0;
    for (ssize_t count = 1; count != 0 && done < to.size(); done += static_cast<size_t>(count)) {
        count = TEMP_FAILURE_RETRY(
            ::pread(descriptor, &to[done], to.size() - done, static_cast<off_t>(offset + done)));
        if (count < 0) return -1;
    }
    return static_cast<ssize_t>(done);
}

ssize_t write_at(int descriptor, uint64_t offset, Bytes bytes) {
    if (!is_allowed_size(offset + bytes.size())) {
        errno = EFBIG;
        return -1;
    }
    return write_within_limit(descriptor, offset, bytes);
}

ssize_t write_within_limit(int descriptor, uint64_t offset, Bytes bytes) {
    for (size_t done = 0; done < bytes.size();) {
        const ssize_t count = TEMP_FAILURE_RETRY(::pwrite(
            descriptor, &bytes[done], bytes.size() - done, static_cast<off_t>(offset + done)));
        if (count < 0) return -1;
        done += static_cast<size_t>(count);
    }
    return std::ssize(bytes);
}

Result<File> File::open(const std::filesystem::path& path, int flags) {
    Descriptor opened = Descriptor::open(path, flags);
    if (!opened.valid()) return failed_to((flags & O_EXCL) != 0 ? "create" : "open", path);
    File file(opened.get(), path, std::make_shared<SyncOwner>(opened.get(), path));
    file.owned_ = std::make_shared<Descriptor>(std::move(opened));
    return file;
}

std::optional<File> File::in_memory(uint64_t bytes) {
    const Descriptor made(::memfd_create("cinnabar", MFD_CLOEXEC));
    auto owned = std::make_shared<Descriptor>(made.duplicate());
    File file(owned->get(), "/proc/self/fd/" + std::to_string(owned->get()));
    file.owned_ = std::move(owned);
    if (!is_same_file(file.status(), status_of(file.path())) || !is_allowed_size(bytes) ||
        ::ftruncate(file.descriptor(), static_cast<off_t>(bytes)) != 0)
        return std::nullopt;
    return file;
}

std::optional<struct stat> File::status() const {
    struct stat status = {};
    return ::fstat(descriptor_, &status) == 0 ? std::optional(status) : std::nullopt;
}

uint64_t File::size() const {
    const auto found = status();
    if (const auto device = dax_device_of(found)) return device->bytes;
    return found ? static_cast<uint64_t>(found->st_size) : 0;
}

uint64_t File::identity() const {
    struct statx status = {};
    if (::statx(descriptor_, "", AT_EMPTY_PATH, STATX_INO | STATX_BTIME, &status) != 0) return 0;
    if ((status.stx_mask & STATX_BTIME) == 0) return status.stx_ino;
    return status.stx_ino + static_cast<uint64_t>(status.stx_btime.tv_sec) * 1'000'000'000 +
           status.stx_btime.tv_nsec;
}

Result<size_t> File::read(uint64_t offset, std::span<std::byte> to) const {
    if (const ssize_t count = read_at(descriptor_, offset, to); count >= 0)
        return static_cast<size_t>(count);
    const int number = errno;
    if (const auto device = dax_device_of(status())) return device->read(*this, offset, to);
    return failed_to("read", path_, number);
}

Result<void> File::write(uint64_t offset, Bytes bytes) const {
    return write_at(descriptor_, offset, bytes) < 0 ? failed_to("write", path_) : Result<void>();
}

std::shared_ptr<SyncOwner> File::syncs() const {
    return syncs_ ? syncs_ : std::make_shared<SyncOwner>(descriptor_, path_);
}

Result<void> File::sync() const {
    return syncs()->sync();
}

Result<void> File::write_through(uint64_t offset, Bytes bytes) const {
    return syncs()->write_through(offset, bytes);
}

Result<void> File::resize(uint64_t bytes) const {
    const uint64_t present = size();
    int number = bytes <= present ? 0 : is_allowed_size(bytes) ? EINTR : EFBIG;
    while (number == EINTR)
        number = ::posix_fallocate(descriptor_, static_cast<off_t>(present),
                                   static_cast<off_t>(bytes - present));
    if (bytes < present && ::ftruncate(descriptor_, static_cast<off_t>(bytes)) != 0) number = errno;
    if (number == 0) return {};
    return fail(system_error(number, "resize " + quoted(path_) + " to " + size_text(bytes)));
}

std::optional<struct stat> status_of(const std::filesystem::path& path) {
    struct stat status = {};
    return ::stat(path.c_str(), &status) == 0 ? std::optional(status) : std::nullopt;
}

std::optional<struct stat> status_without_times(const File& file) {
    return brief_status_at(file.descriptor(), "", AT_EMPTY_PATH);
}

std::optional<struct stat> status_without_times(const std::filesystem::path& path) {
    return brief_status_at(AT_FDCWD, path.c_str(), 0);
}

bool is_same_file(const std::optional<struct stat>& one, const std::optional<struct stat>& other) {
    return one && other && one->st_dev == other->st_dev && one->st_ino == other->st_ino;
}

std::string boot_id() {
    const auto text =
        File::open_quietly("/proc/sys/kernel/random/boot_id").read_value<std::array<char, 36>>(0);
    return text ? std::string(text->begin(), text->end()) : std::string();
}

bool is_allowed_size(uint64_t file_bytes) {
    rlimit limit = {};
    return ::getrlimit(RLIMIT_FSIZE, &limit) != 0 || file_bytes <= limit.rlim_cur;
}

Result<void> fill_randomly(std::span<std::byte> to) {
    if (TEMP_FAILURE_RETRY(::getrandom(to.data(), to.size(), 0)) == std::ssize(to)) return {};
    return fail(system_error(errno, "get random bytes"));
}

}  // namespace cinnabar::os
