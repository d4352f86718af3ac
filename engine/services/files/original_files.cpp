#include "services/files/original_files.hpp"

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/statfs.h>
#include <unistd.h>

#include <chrono>
#include <climits>
#include <ctime>
#include <thread>
#include <tuple>

namespace cinnabar::services {

namespace {

[[noreturn]] void throw_changed(const os::OpenFile& folder, const std::string& path) {
    throw_error(Errc::aborted, "another program has changed " +
                                   in_quotes(os::child_path(folder.path(), path)) +
                                   ": the transaction must abort, and can be retried");
}

// A directory's times change with its entries, which are compared one by one.
bool is_same_file(const struct statx& one, const struct statx& other) {
    const auto identity = [](const struct statx& file) {
        return std::tuple(file.stx_dev_major, file.stx_dev_minor, file.stx_ino, file.stx_mode,
                          file.stx_uid, file.stx_gid);
    };
    const auto version = [](const struct statx& file) {
        return std::tuple(file.stx_size, file.stx_ctime.tv_sec, file.stx_ctime.tv_nsec);
    };
    return identity(one) == identity(other) &&
           (S_ISDIR(one.stx_mode) || version(one) == version(other));
}

// The kernel takes file times from a clock that advances only every few milliseconds. Until it has
// advanced, a further change could leave the time as it is.
void wait_for_clock_tick(const struct statx& file) {
    using std::chrono::milliseconds, std::chrono::nanoseconds, std::chrono::seconds;
    const auto changed = seconds(file.stx_ctime.tv_sec) + nanoseconds(file.stx_ctime.tv_nsec);
    for (;;) {
        timespec now = {};
        ::clock_gettime(CLOCK_REALTIME_COARSE, &now);
        const auto ahead = changed - seconds(now.tv_sec) - nanoseconds(now.tv_nsec);
        if (ahead < nanoseconds(0) || ahead > milliseconds(20)) return;
        std::this_thread::sleep_for(std::chrono::microseconds(250));
    }
}

bool is_on_another_file_system(const struct statx& file, const struct statx& parent) {
    // On overlayfs, only directories report the device of the mount.
    return (file.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0 ||
           (S_ISDIR(file.stx_mode) && std::tie(file.stx_dev_major, file.stx_dev_minor) !=
                                          std::tie(parent.stx_dev_major, parent.stx_dev_minor));
}

}  // namespace

os::OpenFile OriginalFiles::directory(const std::string& path) const {
    auto found = folder_.find_directory(path);
    if (!found) throw_changed(folder_, path);
    if (!path.empty()) compare(path, found->status());
    return std::move(*found);
}

void OriginalFiles::compare(const std::string& path, const std::optional<struct statx>& now) const {
    const std::optional<struct statx>& seen = seen_.at(path);
    if (seen.has_value() != now.has_value() || (seen && !is_same_file(*seen, *now)))
        throw_changed(folder_, path);
}

std::optional<struct statx> OriginalFiles::look_up(const std::string& path) {
    const os::OpenFile parent = directory(os::parent_path(path));
    const auto found = parent.status(os::last_name(path));
    if (found && is_on_another_file_system(*found, parent.status().value()))
        throw_error(Errc::invalid_argument,
                    in_quotes(os::child_path(folder_.path(), path)) +
                        " is on another file system: give it a participant of its own");
    if (found && S_ISREG(found->stx_mode)) wait_for_clock_tick(*found);
    seen_.emplace(path, found);
    return found;
}

std::string OriginalFiles::link_target(const std::string& path) const {
    const os::OpenFile parent = directory(os::parent_path(path));
    std::string target(PATH_MAX, '\0');
    const ssize_t length = ::readlinkat(parent.descriptor(), os::last_name(path).c_str(),
                                        target.data(), target.size());
    if (length < 0) throw_changed(folder_, path);
    target.resize(static_cast<size_t>(length));
    return target;
}

const std::vector<std::string>& OriginalFiles::names(const std::string& path) {
    auto listed = listed_.find(path);
    if (listed == listed_.end()) listed = listed_.emplace(path, directory(path).names()).first;
    return listed->second;
}

os::OpenFile OriginalFiles::open(const std::string& path) const {
    if (path.empty()) return folder_.open("", O_RDONLY);
    const os::OpenFile parent = directory(os::parent_path(path));
    try {
        os::OpenFile file = parent.open(os::last_name(path), O_RDONLY);
        verify(path, file);
        return file;
    } catch (const Error& error) {
        if (error.code == Errc::not_found || error.code == Errc::io) throw_changed(folder_, path);
        throw;
    }
}

void OriginalFiles::verify(const std::string& path, const os::OpenFile& file) const {
    compare(path, file.status());
}

void OriginalFiles::verify_all() const {
    for (const auto& [path, seen] : seen_)
        compare(path, directory(os::parent_path(path)).status(os::last_name(path)));
    for (const auto& [path, names] : listed_)
        if (directory(path).names() != names) throw_changed(folder_, path);
}

Fingerprint OriginalFiles::fingerprint(const std::string& path, uint64_t& budget_bytes) const {
    const os::OpenFile parent = directory(os::parent_path(path));
    auto taken = caught([&] { return Fingerprint(parent, os::last_name(path), budget_bytes); });
    if (!taken && !path.empty()) compare(path, parent.status(os::last_name(path)));
    return value_of(std::move(taken));
}

void OriginalFiles::require_access(const std::string& path, int rights) const {
    const os::OpenFile parent = directory(os::parent_path(path));
    os::checked(::faccessat(parent.descriptor(), path.empty() ? "." : os::last_name(path).c_str(),
                            rights, AT_EACCESS),
                "change", os::child_path(folder_.path(), path));
}

void OriginalFiles::require_owner(const std::string& path) const {
    const struct statx file = (path.empty() ? folder_.status() : seen_.at(path)).value();
    if ((::geteuid() != 0 && ::geteuid() != file.stx_uid) ||
        (file.stx_attributes & (STATX_ATTR_IMMUTABLE | STATX_ATTR_APPEND)) != 0)
        throw_error(Errc::permission, in_quotes(os::child_path(folder_.path(), path)) +
                                          " belongs to another user, or is immutable");
}

void OriginalFiles::require_removable(const std::string& path) const {
    const struct statx parent = directory(os::parent_path(path)).status().value();
    const struct statx& file = seen_.at(path).value();
    if ((parent.stx_attributes & STATX_ATTR_APPEND) != 0)
        throw_error(Errc::permission, "the directory of " + in_quotes(path) + " is append-only");
    if (((parent.stx_mode & S_ISVTX) != 0 && parent.stx_uid != ::geteuid()) ||
        (file.stx_attributes & (STATX_ATTR_IMMUTABLE | STATX_ATTR_APPEND)) != 0)
        require_owner(path);
}

void OriginalFiles::require_movable_directory(const std::string& path) const {
    require_access(path, W_OK);
    struct statfs file_system = {};
    os::checked(::fstatfs(folder_.descriptor(), &file_system), "examine", folder_.path());
    if (file_system.f_type == OVERLAYFS_SUPER_MAGIC)
        throw_error(Errc::invalid_argument,
                    "overlayfs may refuse to rename the directory " + in_quotes(path) +
                        ": create a new directory, and rename the files into it");
}

}  // namespace cinnabar::services
