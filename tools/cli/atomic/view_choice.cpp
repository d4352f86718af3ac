#include "atomic/view_choice.hpp"

#include <fcntl.h>
#include <linux/capability.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <fstream>
#include <set>

#include "cinnabar/files.hpp"
#include "os/folder.hpp"

namespace cinnabar::tool {

namespace {

// The devices and inodes. A line is "1: POSIX ADVISORY WRITE PID MAJOR:MINOR:INODE 0 EOF".
std::set<std::pair<dev_t, ino_t>> files_locked_by_others() {
    std::set<std::pair<dev_t, ino_t>> locked;
    std::ifstream table("/proc/locks");
    for (std::string line; std::getline(table, line);) {
        int process = 0;
        unsigned int high = 0, low = 0;
        unsigned long long inode = 0;
        // NOLINTNEXTLINE(cert-err34-c)
        if (std::sscanf(line.c_str(), "%*s %*s %*s %*s %d %x:%x:%llu", &process, &high, &low,
                        &inode) == 4 &&
            process != ::getpid())
            locked.emplace(makedev(high, low), inode);
    }
    return locked;
}

bool has_overlay_attributes(const std::filesystem::path& path) {
    char names[4096];
    const ssize_t bytes = ::llistxattr(path.c_str(), names, sizeof names);
    return bytes > 0 && std::string_view(names, static_cast<size_t>(bytes)).find(".overlay.") !=
                            std::string_view::npos;
}

class Surveyor {
  public:
    explicit Surveyor(bool overlay_renames_directories)
        : renames_directories_(overlay_renames_directories) {}

    FolderSurvey run(const std::filesystem::path& folder) {
        const int opened = ::open(folder.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
        const os::OpenFile top(os::checked(opened, "open", folder.native()), folder);
        struct stat status = {};
        // The view has a top directory of its own, of which only an inherited group matters.
        if (::fstat(opened, &status) == 0 && (status.st_mode & S_ISGID) != 0 &&
            is_foreign(status) && can_keep_ids(status))
            survey_.unmapped = ".";
        visit_entries(top, "", false);
        const auto is_hidden = [&](const std::string& path) {
            return has_overlay_attributes(folder / path);
        };
        if (is_copyable_ && !survey_.is_better_copied)
            survey_.is_better_copied =
                has_foreign_ ||
                (is_small() && (is_inexact_ || std::ranges::any_of(paths_, is_hidden)));
        return std::move(survey_);
    }

  private:
    bool is_small() const { return paths_.size() <= 5000 && bytes_ <= 256 << 20; }
    bool is_foreign(const struct stat& entry) const {
        return !may_mount_ && (entry.st_uid != user_ || entry.st_gid != group_);
    }
    bool can_keep_ids(const struct stat& entry) const {
        return user_ == 0 || (entry.st_gid != group_ && ::group_member(entry.st_gid) != 0);
    }

    void visit_entries(const os::OpenFile& directory, const std::string& path,
                       bool is_below_foreign) {
        for (const std::string& name : directory.names()) {
            if (may_mount_ && !is_small()) return;
            if (!path.empty() || name != TransactionalFiles::kStagingName)
                visit(directory, name, os::child_path(path, name), is_below_foreign);
        }
    }

    void visit(const os::OpenFile& parent, const std::string& name, const std::string& path,
               bool is_below_foreign) {
        struct stat entry = {};
        if (::fstatat(parent.descriptor(), name.c_str(), &entry, AT_SYMLINK_NOFOLLOW) != 0) {
            is_copyable_ &= errno == ENOENT;
            return;
        }
        const auto allows = [&](int rights) {
            return !S_ISLNK(entry.st_mode) &&
                   ::faccessat(parent.descriptor(), name.c_str(), rights, AT_EACCESS) == 0;
        };
        if (locked_.contains({entry.st_dev, entry.st_ino})) survey_.locked.push_back(path);
        if (is_foreign(entry) && survey_.unmapped.empty() && can_keep_ids(entry))
            survey_.unmapped = path;
        // An overlay cannot rename or change an entry with an unmapped id, nor anything below it.
        is_below_foreign |= is_foreign(entry);
        if (is_below_foreign && !survey_.is_better_copied)
            survey_.is_better_copied = entry.st_uid == user_ || allows(W_OK);
        has_foreign_ |= is_below_foreign;
        if (S_ISREG(entry.st_mode) && user_ != 0 &&
            (entry.st_uid != user_ || (entry.st_mode & S_IRUSR) == 0))
            is_copyable_ &= allows(R_OK);
        is_copyable_ &= may_mount_ || !(S_ISCHR(entry.st_mode) || S_ISBLK(entry.st_mode));
        if (is_small()) {
            const int64_t allocated = entry.st_blocks * 512;
            paths_.push_back(path);
            bytes_ += allocated;
            is_inexact_ |= S_ISDIR(entry.st_mode) ? !renames_directories_ : entry.st_nlink > 1;
            if (S_ISREG(entry.st_mode))
                is_inexact_ |=
                    allocated + 4096 <= entry.st_size || allocated >= entry.st_size + 8192;
        }
        if (!S_ISDIR(entry.st_mode)) return;
        is_copyable_ &=
            caught([&] {
                visit_entries(parent.open(name, O_RDONLY | O_DIRECTORY), path, is_below_foreign);
            }).has_value();
    }

    const bool renames_directories_, may_mount_ = may_mount();
    const uid_t user_ = ::geteuid();
    const gid_t group_ = ::getegid();
    const std::set<std::pair<dev_t, ino_t>> locked_ = files_locked_by_others();
    FolderSurvey survey_;
    bool has_foreign_ = false, is_copyable_ = true;
    // These are kept only while the folder is small.
    std::vector<std::string> paths_;
    int64_t bytes_ = 0;
    bool is_inexact_ = false;
};

}  // namespace

bool may_mount() {
    __user_cap_header_struct header = {_LINUX_CAPABILITY_VERSION_3, 0};
    __user_cap_data_struct sets[_LINUX_CAPABILITY_U32S_3] = {};
    return ::syscall(SYS_capget, &header, sets) == 0 &&
           (sets[0].effective & 1U << CAP_SYS_ADMIN) != 0;
}

FolderSurvey survey_folder(const std::filesystem::path& folder, bool overlay_renames_directories) {
    return Surveyor(overlay_renames_directories).run(folder);
}

}  // namespace cinnabar::tool
