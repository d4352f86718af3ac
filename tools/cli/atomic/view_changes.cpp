#include "atomic/view_changes.hpp"

#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <map>
#include <optional>
#include <set>
#include <utility>

#include "atomic/upper_layer.hpp"
#include "atomic/view_limits.hpp"

namespace cinnabar::tool {

namespace {

using os::OpenFile;
using services::Metadata;
using FileType = std::filesystem::file_type;

// More new blocks of 512 bytes than this are preallocated space, and not extended attributes.
constexpr uint64_t kAttributeBlocks = 16;

bool has_same_bytes(const OpenFile& one, const OpenFile& other) {
    constexpr uint64_t kPieceBytes = 1 << 20;
    for (const auto& [begin, end] : services::data_ranges_of(one))
        for (uint64_t at = begin; at < end; at += kPieceBytes)
            if (const uint64_t bytes = std::min(kPieceBytes, end - at);
                one.read(at, bytes) != other.read(at, bytes))
                return false;
    return true;
}

// In the upper layer of overlayfs, a removed name is a character device 0:0.
//
// A walk removes names and makes directories. Then each file is kept or replaced, under all of its
// names. Moving a file changes its directory in the view, so the moves come last.
class Transfer {
  public:
    Transfer(const PrivateView& view, TransactionalFiles& files, const Tid& tid)
        : view_(view),
          result_(view.result()),
          is_overlay_(view.kind() == PrivateView::Kind::overlay),
          files_(files),
          tid_(tid),
          limits_(view) {}

    std::vector<FileChange> run() {
        if (is_overlay_) opaque_ = flatten_upper_layer(view_);
        walk_directory({"", examine(result_).value(), true}, !is_overlay_);
        std::vector<Entry> moved;
        for (const auto& [id, names] : inodes_)
            if (!keep(names)) moved.insert(moved.end(), names.begin(), names.end());
        for (const Entry& entry : moved) {
            if (entry.has_existed) take_out(entry.path);
            note(entry.has_existed ? "changed" : "added", entry.path);
        }
        limits_.check_old();
        for (const Entry& entry : moved) limits_.check_new(entry.path, entry.now);
        for (const Entry& directory : directories_) {
            transfer_metadata(directory);
            if (touched_.contains(directory.path))
                ::chmod((result_ / directory.path).c_str(), 0700);
        }
        for (const Entry& entry : moved)
            value_of(files_.move_in(tid_, result_ / entry.path, entry.path));
        std::ranges::stable_sort(changes_, {}, &FileChange::path);
        return std::move(changes_);
    }

  private:
    struct Entry {
        std::string path;
        struct statx now;
        bool has_existed;  // The folder has an entry of the same type there.
    };

    // A complete directory has all the names of the view.
    void walk_directory(const Entry& directory, bool is_complete) {
        const std::string& path = directory.path;
        if (directory.has_existed) require_same_directory(path);
        // The command has replaced the directory, so it must not keep another program's entry.
        if (directory.has_existed && !is_overlay_ && !is_copy_of(path, directory.now))
            require_unchanged(path);
        is_complete |= opaque_.contains(path);
        directories_.push_back(directory);
        std::set<std::string> names;
        for (std::string& name : open_entry(result_ / path).names()) names.insert(std::move(name));
        if (is_complete && directory.has_existed)
            for (std::string& name : names_shown_in(path)) names.insert(std::move(name));
        for (const std::string& name : names) walk(os::child_path(path, name), is_complete);
    }

    // An overlay also shows what another program adds while the command runs. A copy does not.
    std::vector<std::string> names_shown_in(const std::string& path) {
        const FolderListing::Directory* const listed = view_.listing().find_directory(path);
        return is_overlay_ || listed == nullptr ? value_of(files_.list(tid_, path)) : listed->names;
    }

    void walk(const std::string& path, bool is_complete) {
        auto now = examine(result_ / path);
        if (is_overlay_ && now && S_ISCHR(now->stx_mode) &&
            (now->stx_rdev_major | now->stx_rdev_minor) == 0)
            now.reset();
        if (!now && path == TransactionalFiles::kStagingName) return;
        std::optional<FileStatus> old = find(path);
        // A file that another program has removed would look as if the command had added it.
        if (!old && view_.listing().contains(path)) throw_conflict(path);
        if (!now) return old ? remove(path, *old) : void();
        if ((now->stx_attributes & (STATX_ATTR_IMMUTABLE | STATX_ATTR_APPEND)) != 0)
            refuse_entry(path, "is immutable or append-only: run chattr outside cinnabar atomic");
        const FileType type = std::filesystem::symlink_status(result_ / path).type();
        if (type != FileType::regular && type != FileType::directory && type != FileType::symlink) {
            if (old && is_copy_of(path, *now) && is_untouched(*now)) return;
            throw_error(Errc::invalid_argument, "the command left the special file '" + path +
                                                    "', which cannot be committed");
        }
        if (old && old->type != type) remove(path, *std::exchange(old, std::nullopt));
        const Entry entry{path, *now, old.has_value()};
        if (type != FileType::directory) return inodes_[id_of(*now)].push_back(entry);
        if (!old) {
            value_of(files_.make_directory(tid_, path));
            note("added", path, "/");
        }
        walk_directory(entry, is_complete);
    }

    bool is_untouched(const struct statx& now) const {
        return !is_overlay_ && !has_changed_since(now, view_.copied_at());
    }

    bool is_copy_of(const std::string& path, const struct statx& now) const {
        const FolderCopy::Origin* const origin = view_.origin_of(now);
        const auto old = examine(view_.folder() / path);
        return origin != nullptr && old && (path.empty() || origin->id == id_of(*old));
    }

    // The folder's file stays if only its metadata has changed, or some of its names are gone.
    bool keep(const std::vector<Entry>& names) {
        const auto& [path, now, has_existed] = names.front();
        for (const Entry& name : names)
            if (!name.has_existed || (!is_overlay_ && !is_copy_of(name.path, now))) return false;
        if (!is_overlay_) require_unchanged(path);
        const auto old = examine(view_.folder() / path);
        if (!old || old->stx_size != now.stx_size || now.stx_nlink != names.size()) return false;
        if (is_overlay_ && (now.stx_nlink > 1 || old->stx_nlink > 1 ||
                            ((old->stx_attributes ^ now.stx_attributes) & STATX_ATTR_NODUMP) != 0 ||
                            (::geteuid() != 0 && old->stx_uid != now.stx_uid)))
            return false;
        if (S_ISLNK(now.stx_mode)) return is_untouched(now);
        // On tmpfs, a store to a mapping may change no time.
        const OpenFile file = open_entry(result_ / path),
                       before = open_entry(view_.folder() / path);
        if (!is_untouched(now) &&
            (services::data_ranges_of(file) != services::data_ranges_of(before) ||
             services::is_allocated(file) != services::is_allocated(before) ||
             now.stx_blocks > old->stx_blocks + kAttributeBlocks))
            return false;
        if (!is_untouched(now)) {
            // An overlay copies a file without this space.
            const uint64_t reserved = services::bytes_reserved_after_end(file);
            if (reserved != services::bytes_reserved_after_end(before) &&
                (reserved != 0 || !is_overlay_))
                return false;
        }
        if (!has_same_bytes(file, before)) return false;
        if (!is_untouched(now)) transfer_metadata(names.front());
        return true;
    }

    void transfer_metadata(const Entry& entry) {
        const std::string& path = entry.path;
        const bool is_directory = S_ISDIR(entry.now.stx_mode);
        const FolderCopy::Origin* const origin = view_.origin_of(entry.now);
        if (is_directory && !is_copy_of(path, entry.now)) limits_.check_new(path, entry.now);
        if (entry.has_existed) {
            limits_.check_attributes(path);
            const Metadata now = services::metadata_of(open_entry(result_ / path));
            const Metadata old = services::metadata_of(open_entry(view_.folder() / path));
            const bool is_flawed = origin != nullptr && !origin->flaw.empty();
            const bool is_changed = !now.equals_but_for_times(is_flawed ? origin->flawed : old) ||
                                    (!is_directory && !now.has_same_modification_time(old));
            if (is_flawed &&
                (is_changed || (((old.mode ^ now.mode) & S_ISGID) != 0 && touched_.contains(path))))
                refuse_entry(path.empty() ? "." : path,
                             "was changed, but this user " + origin->flaw);
            if (is_changed && path.empty())
                refuse_entry(".",
                             "is the folder itself, whose mode, owner and attributes cannot be "
                             "changed: name its parent as the folder");
            if (is_overlay_ && is_directory && (old.flags & ~now.flags) != 0)
                refuse_entry(path, "has flags that an overlay does not keep: use --copy");
            if (is_changed) {
                require_unchanged(path);
                changes_.push_back({"changed", path + (is_directory ? "/" : "")});
            } else if (is_flawed || has_changed(path) ||
                       (now.has_same_modification_time(old) && !touched_.contains(path))) {
                return;
            }
        }
        value_of(files_.copy_metadata(tid_, result_ / path, path));
    }

    void take_out(const std::string& path) {
        require_unchanged(path);
        limits_.check_attributes(path);
        limits_.note_old(path);
    }

    void remove(const std::string& path, const FileStatus& old) {
        const bool is_directory = old.type == FileType::directory;
        is_directory ? require_unchanged(path) : take_out(path);
        if (is_directory) limits_.check_attributes(path);
        if (is_directory)
            for (const std::string& name : value_of(files_.list(tid_, path))) {
                const std::string child = os::child_path(path, name);
                remove(child, value_of(files_.link_status(tid_, child)));
            }
        value_of(files_.remove(tid_, path));
        note("removed", path, is_directory ? "/" : "");
    }

    void note(const char* what, const std::string& path, const char* suffix = "") {
        changes_.push_back({what, path + suffix});
        touched_.insert(os::parent_path(path));
    }

    std::optional<FileStatus> find(const std::string& path) {
        auto found = files_.link_status(tid_, path);
        if (!found && found.error().code == Errc::not_found) return {};
        return value_of(std::move(found));
    }

    bool has_changed(const std::string& path) const {
        const auto old = examine(view_.folder() / path);
        return !old || has_changed_since(*old, view_.started_at());
    }

    // The transaction has looked the path up before, so it detects any later change itself.
    void require_unchanged(const std::string& path) const {
        if (has_changed(path)) throw_conflict(path);
    }

    // Another program may add entries to a directory, but may not swap it for another.
    void require_same_directory(const std::string& path) const {
        const FolderListing::Directory* const listed = view_.listing().find_directory(path);
        if (listed == nullptr) return require_unchanged(path);
        const auto found = examine(view_.folder() / path);
        if (!found || found->stx_ino != listed->inode || is_new(*found)) throw_conflict(path);
    }

    // A new directory often gets the inode number of one that has just been removed.
    bool is_new(const struct statx& entry) const {
        const auto born = std::chrono::seconds(entry.stx_btime.tv_sec) +
                          std::chrono::nanoseconds(entry.stx_btime.tv_nsec);
        return (entry.stx_mask & STATX_BTIME) != 0 && born > view_.started_at().time_since_epoch();
    }

    [[noreturn]] void throw_conflict(const std::string& path) const {
        throw_error(Errc::aborted, "'" + (view_.folder() / path).string() +
                                       "' was changed outside the private view while the command "
                                       "ran; nothing was committed: run the command again");
    }

    const PrivateView& view_;
    const std::filesystem::path result_;
    const bool is_overlay_;
    TransactionalFiles& files_;
    const Tid tid_;
    ViewLimits limits_;
    std::set<std::string> opaque_;
    std::vector<Entry> directories_;
    std::map<FileId, std::vector<Entry>> inodes_;  // The names of each file and link.
    std::set<std::string> touched_;  // The commit changes entries of these directories.
    std::vector<FileChange> changes_;
};

}  // namespace

std::vector<FileChange> transfer_changes(const PrivateView& view, TransactionalFiles& files,
                                         const Tid& tid) {
    return Transfer(view, files, tid).run();
}

}  // namespace cinnabar::tool
