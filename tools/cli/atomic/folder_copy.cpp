#include "atomic/folder_copy.hpp"

#include <fcntl.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <cerrno>
#include <set>

#include "cinnabar/files.hpp"
#include "os/interruption.hpp"
#include "os/sandbox.hpp"

namespace cinnabar::tool {

namespace fs = std::filesystem;

FileId id_of(const struct statx& file) {
    return {file.stx_ino, file.stx_btime.tv_sec, file.stx_btime.tv_nsec};
}

std::optional<struct statx> examine(const fs::path& path) {
    struct statx found = {};
    if (::statx(AT_FDCWD, path.c_str(), AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT,
                STATX_BASIC_STATS | STATX_BTIME, &found) == 0)
        return found;
    if (errno != ENOENT && errno != ENOTDIR) os::throw_errno("examine", path.native());
    return {};
}

// Reading must not change the access time. Only the owner can prevent that.
os::OpenFile open_entry(const fs::path& path) {
    constexpr int kFlags = O_RDONLY | O_NOFOLLOW | O_CLOEXEC | O_NONBLOCK | O_NOCTTY;
    int opened = ::open(path.c_str(), kFlags | O_NOATIME);
    if (opened < 0) opened = ::open(path.c_str(), kFlags);
    return {os::checked(opened, "open", path.native()), path};
}

bool has_changed_since(const struct statx& file, std::chrono::system_clock::time_point time) {
    return std::chrono::system_clock::from_time_t(file.stx_ctime.tv_sec) +
               std::chrono::nanoseconds(file.stx_ctime.tv_nsec) >
           time;
}

void FolderCopy::copy_all(const FolderListing& listing) {
    origins_.clear();
    copy_entry("", &listing);
}

void FolderCopy::copy_exactly(const std::vector<std::string>& names) {
    for (const std::string& name : names) copy_entry(name, nullptr);
    for (const auto& [id, origin] : origins_)
        if (!origin.flaw.empty()) throw_error(Errc::permission, origin.flaw);
}

void FolderCopy::copy_top() {
    finish_entry("", open_entry(folder_).status().value());
}

const FolderCopy::Origin* FolderCopy::origin_of(const struct statx& in_copy) const {
    const auto found = origins_.find(id_of(in_copy));
    return found == origins_.end() ? nullptr : &found->second;
}

std::vector<std::string> FolderCopy::changed_originals(
    std::chrono::system_clock::time_point start) const {
    std::set<std::string> changed;
    const auto has_changed = [&](const std::string& path) {
        const auto now = caught([&] { return examine(folder_ / path); });
        return !now || !*now || has_changed_since(**now, start);
    };
    for (const auto& [id, origin] : origins_) {
        if (!has_changed(origin.path)) continue;
        changed.insert(origin.path);
        std::error_code error;
        for (fs::directory_iterator entry(folder_ / origin.path, error), end;
             !error && entry != end; entry.increment(error))
            if (const auto path = os::child_path(origin.path, entry->path().filename().native());
                path != TransactionalFiles::kStagingName && has_changed(path))
                changed.insert(path);
    }
    for (const std::string& path : std::set(changed))
        if (!path.empty()) changed.erase(os::parent_path(path));
    if (changed.erase("") != 0) changed.insert(".");
    return {changed.begin(), changed.end()};
}

// An entry that another program removes meanwhile is left out, and is a conflict later.
void FolderCopy::copy_entry(const std::string& path, const FolderListing* listing) {
    if (os::Interruption::has_come())
        throw_error(Errc::io, "cannot copy the folder: " + os::Interruption::text());
    const fs::path from = folder_ / path, to = copy_ / path;
    const auto status = examine(from);
    if (!status) return;
    if (S_ISLNK(status->stx_mode)) symbolic_links_.push_back(path);
    if (const auto first = linked_.find(id_of(*status)); first != linked_.end()) {
        --first->second->links_outside;
        return fs::create_hard_link(copy_ / first->second->path, to);
    }
    if (S_ISDIR(status->stx_mode)) {
        fs::create_directory(to);
        for (const std::string& name : open_entry(from).names())
            if (const std::string child = os::child_path(path, name);
                listing == nullptr || listing->contains(child))
                copy_entry(child, listing);
    } else if (S_ISREG(status->stx_mode)) {
        const int made = ::open(to.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
        const os::OpenFile file(os::checked(made, "create", to.native()), to);
        services::copy_with_holes(open_entry(from), file);
    } else if (S_ISLNK(status->stx_mode)) {
        fs::copy_symlink(from, to);
    } else {
        os::checked(::mknod(to.c_str(), status->stx_mode,
                            makedev(status->stx_rdev_major, status->stx_rdev_minor)),
                    "copy the special file", from.native());
        fs::permissions(to, static_cast<fs::perms>(status->stx_mode & 0777));
    }
    finish_entry(path, *status);
}

void FolderCopy::finish_entry(const std::string& path, const struct statx& original) {
    const fs::path from = folder_ / path, to = copy_ / path;
    Origin origin{path, id_of(original), S_ISDIR(original.stx_mode) ? 0 : original.stx_nlink - 1};
    if (S_ISDIR(original.stx_mode) || S_ISREG(original.stx_mode)) {
        const os::OpenFile file = open_entry(to);
        if (const auto set = services::set_metadata(file, services::metadata_of(open_entry(from)),
                                                    from.native());
            !set) {
            origin.flaw = set.error().message;
            origin.flawed = services::metadata_of(file);
        }
    } else {
        if (os::change_owner_at(to.c_str(), original.stx_uid, original.stx_gid,
                                os::Need::essential) != 0)
            origin.flaw = "cannot keep the owner of " + in_quotes(from.native());
        if (const auto set =
                caught([&] { services::set_attributes_at(to, services::attributes_at(from)); });
            !set)
            origin.flaw = set.error().message;
        const timespec times[] = {{original.stx_atime.tv_sec, original.stx_atime.tv_nsec},
                                  {original.stx_mtime.tv_sec, original.stx_mtime.tv_nsec}};
        ::utimensat(AT_FDCWD, to.c_str(), times, AT_SYMLINK_NOFOLLOW);
    }
    Origin& kept = origins_[id_of(examine(to).value())] = std::move(origin);
    if (kept.links_outside != 0) linked_[kept.id] = &kept;
}

}  // namespace cinnabar::tool
