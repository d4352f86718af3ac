#include "view_changes.hpp"

#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <ctime>
#include <fstream>
#include <optional>
#include <set>
#include <thread>
#include <utility>

namespace cinnabar::tool {

namespace {

using std::chrono::system_clock;
using FileType = std::filesystem::file_type;

system_clock::time_point time_point_of(const timespec& time) {
    return system_clock::from_time_t(time.tv_sec) + std::chrono::nanoseconds(time.tv_nsec);
}

template <class T>
T or_throw(Result<T>&& result) {
    if (!result) throw Error(std::move(result.error()));
    if constexpr (!std::is_void_v<T>) return std::move(*result);
}

// In the upper layer of overlayfs, a removed name is a character device 0:0. A directory that was
// removed and made again is marked opaque, and hides everything below its name.
class Transfer {
  public:
    Transfer(const PrivateView& view, std::filesystem::path folder, system_clock::time_point start,
             TransactionalFiles& files, const Tid& tid)
        : result_(view.result()),
          folder_(std::move(folder)),
          is_overlay_(view.kind() == PrivateView::Kind::overlay),
          start_(start),
          files_(files),
          tid_(tid) {}

    std::vector<FileChange> run() {
        if (std::filesystem::status(result_).permissions() !=
            std::filesystem::status(folder_).permissions())
            throw Error{
                Errc::invalid_argument,
                "the mode of the folder itself was changed, which cannot be committed: name "
                "its parent as the folder",
                std::nullopt, std::nullopt};
        transfer_directory("", !is_overlay_, true);
        return std::move(changes_);
    }

  private:
    // `directory` is empty or ends with a slash. A complete one has all the names of the view.
    void transfer_directory(const std::string& directory, bool is_complete, bool has_existed) {
        // A directory that was swapped for another has a new change time, and so has its parent.
        if (has_existed && (!is_overlay_ || (!directory.empty() && has_changed(directory + ".."))))
            require_unchanged(directory);
        std::set<std::string> names;
        for (const auto& entry : std::filesystem::directory_iterator(result_ / directory))
            names.insert(entry.path().filename());
        if (is_complete && has_existed)
            for (const std::string& name : or_throw(files_.list(tid_, directory)))
                names.insert(name);
        if (directory.empty()) names.erase(std::string(TransactionalFiles::kStagingName));
        for (const std::string& name : names) transfer(directory + name, is_complete, has_existed);
    }

    void transfer(const std::string& path, bool is_complete, bool parent_has_existed) {
        struct stat now = {};
        const bool is_there = ::lstat((result_ / path).c_str(), &now) == 0;
        if (!is_there && errno != ENOENT) throw_unreadable(path);
        const bool exists = is_there && !(is_overlay_ && S_ISCHR(now.st_mode) && now.st_rdev == 0);
        std::optional<FileStatus> old = find(path);
        if (!exists) {
            // A copy lacks the special files.
            if (old && (is_overlay_ || old->type != FileType::unknown)) remove(path, *old);
            return;
        }
        const FileType type = std::filesystem::symlink_status(result_ / path).type();
        if (type != FileType::regular && type != FileType::directory && type != FileType::symlink)
            throw Error{
                Errc::invalid_argument,
                "the command left the special file '" + path + "', which cannot be committed",
                std::nullopt, std::nullopt};
        // A file that another program has removed would look as if the command had added it.
        if (!old && parent_has_existed) require_unchanged(path + "/..");
        if (old && old->type != type) remove(path, *std::exchange(old, std::nullopt));
        if (type == FileType::directory) return transfer_subdirectory(path, now, old, is_complete);

        const std::string target =
            type == FileType::symlink ? std::filesystem::read_symlink(result_ / path).string() : "";
        if (old && (type == FileType::symlink ? old->target == target : is_same_file(path, now)))
            return;
        if (old) require_unchanged(path);
        if (old && type == FileType::symlink) or_throw(files_.remove(tid_, path));
        or_throw(type == FileType::symlink ? files_.make_symlink(tid_, target, path)
                                           : files_.copy_in(tid_, result_ / path, path));
        changes_.push_back({old ? "changed" : "added", path});
    }

    void transfer_subdirectory(const std::string& path, const struct stat& now,
                               const std::optional<FileStatus>& old, bool is_complete) {
        const uint32_t mode = now.st_mode & 07777;
        if (!old) or_throw(files_.make_directory(tid_, path));
        if (old && old->mode != mode) require_unchanged(path);
        if (!old || old->mode != mode) changes_.push_back({old ? "changed" : "added", path + '/'});
        const FileStatus made = or_throw(files_.link_status(tid_, path));
        if (made.mode != mode) or_throw(files_.chmod(tid_, path, mode));
        char opaque = 0;
        if (is_overlay_ &&
            ::lgetxattr((result_ / path).c_str(), "user.overlay.opaque", &opaque, 1) < 0 &&
            errno != ENODATA)
            throw_unreadable(path);
        transfer_directory(path + '/', is_complete || opaque == 'y', old.has_value());
    }

    void remove(const std::string& path, const FileStatus& old) {
        require_unchanged(path);
        const bool is_directory = old.type == FileType::directory;
        if (is_directory)
            for (const std::string& name : or_throw(files_.list(tid_, path))) {
                const std::string child = std::string(path).append("/").append(name);
                remove(child, or_throw(files_.link_status(tid_, child)));
            }
        or_throw(files_.remove(tid_, path));
        changes_.push_back({"removed", is_directory ? path + '/' : path});
    }

    std::optional<FileStatus> find(const std::string& path) {
        auto found = files_.link_status(tid_, path);
        if (!found && found.error().code == Errc::not_found) return {};
        return or_throw(std::move(found));
    }

    // The times are compared first, so only files that look unchanged are read.
    bool is_same_file(const std::string& path, const struct stat& now) {
        constexpr size_t kPieceBytes = 1 << 20;
        struct stat old = {};
        if (::lstat((folder_ / path).c_str(), &old) != 0 || old.st_size != now.st_size ||
            old.st_mode != now.st_mode ||
            time_point_of(old.st_mtim) != time_point_of(now.st_mtim) ||
            (::geteuid() == 0 && (old.st_uid != now.st_uid || old.st_gid != now.st_gid)))
            return false;
        std::ifstream file(result_ / path, std::ios::binary);
        for (off_t at = 0; at < now.st_size; at += static_cast<off_t>(kPieceBytes)) {
            const std::string before =
                or_throw(files_.read(tid_, path, static_cast<uint64_t>(at), kPieceBytes));
            std::string after(before.size(), '\0');
            if (!file.read(after.data(), std::ssize(after)) || after != before) return false;
        }
        return true;
    }

    [[noreturn]] static void throw_unreadable(const std::string& path) {
        const int number = errno;
        throw Error{Errc::io,
                    "cannot examine '" + path + "' in the private view: " + std::strerror(number),
                    std::nullopt, std::nullopt};
    }

    bool has_changed(const std::string& path) const {
        struct stat old = {};
        return ::lstat((folder_ / path).lexically_normal().c_str(), &old) != 0 ||
               time_point_of(old.st_ctim) > start_;
    }

    // The transaction has looked the path up before, so it detects any later change itself.
    void require_unchanged(const std::string& path) const {
        if (!has_changed(path)) return;
        const std::filesystem::path real = (folder_ / path).lexically_normal();
        throw Error{Errc::aborted,
                    "'" + real.string() +
                        "' was changed outside the private view while the command ran; nothing was "
                        "committed: run the command again",
                    std::nullopt, std::nullopt};
    }

    const std::filesystem::path result_, folder_;
    const bool is_overlay_;
    const system_clock::time_point start_;
    TransactionalFiles& files_;
    const Tid tid_;
    std::vector<FileChange> changes_;
};

}  // namespace

// The kernel takes file times from its coarse clock, which lags.
system_clock::time_point mark_file_times() {
    const system_clock::time_point mark = system_clock::now();
    for (timespec coarse = {}; time_point_of(coarse) <= mark;
         ::clock_gettime(CLOCK_REALTIME_COARSE, &coarse))
        std::this_thread::sleep_for(std::chrono::microseconds(250));
    return mark;
}

std::vector<FileChange> transfer_changes(const PrivateView& view,
                                         const std::filesystem::path& folder,
                                         system_clock::time_point start, TransactionalFiles& files,
                                         const Tid& tid) {
    return Transfer(view, folder, start, files, tid).run();
}

}  // namespace cinnabar::tool
