// The folder as one transaction sees it: a tree of the entries that it has looked up or changed.
//
// An entry is an original or is staged. Changing the content of an original replaces it by a staged
// entry. The plan of the commit is the difference between the tree and the originals' places.
//
// Each name on a path is locked, shared unless it is changed. A lock's key is the directory's path,
// a zero byte and the name, so a listing can lock the names of one directory as a range.
// The methods are those of TransactionalFiles, but throw. One thread at a time.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "cinnabar/files.hpp"
#include "services/files/original_files.hpp"
#include "services/files/staging.hpp"
#include "services/files/unsynced_files.hpp"

namespace cinnabar::services {

class FileView {
  public:
    using TakeLock = std::function<void(const Lock&)>;
    FileView(const os::OpenFile& folder, Staging& staging, TakeLock take_lock);

    FileStatus status(std::string_view path, bool follow);
    std::vector<std::string> list(std::string_view path);
    std::string read(std::string_view path, uint64_t offset, uint64_t length, LockMode mode);
    void write(std::string_view path, std::string_view content, bool must_be_new);
    void write_at(std::string_view path, uint64_t offset, std::string_view bytes);
    void copy_in(const os::OpenFile& source, std::string_view path);
    void move_in(const std::string& source, std::string_view path);
    void copy_metadata(const os::OpenFile& source, std::string_view path);
    void make_directory(std::string_view path);
    void make_symlink(std::string_view target, std::string_view path);
    void rename(std::string_view from, std::string_view to);
    void remove(std::string_view path);
    void chmod(std::string_view path, uint32_t mode);

    // Syncs the staged files, checks the originals, and returns the steps of the commit.
    std::vector<Step> prepare();
    // NFS cannot remove a directory in which a deleted file is still open.
    void close_staged_files() { unsynced_.keep_only({}); }

  private:
    struct Entry {
        FileStatus status;
        uint64_t number = 0;  // Its name in the staging directory; 0 for an original.
        // Where an original is in the folder.
        std::string origin = {};
        const Entry* origin_parent = nullptr;
        bool is_mode_changed = false;
        std::map<std::string, Entry*> children = {};  // Null: the name does not exist.
        std::optional<Metadata> metadata = {};        // The commit sets it, with `status.mode`.
        bool is_moved_in = false;                     // Another descriptor has written it.

        bool is_directory() const { return status.type == std::filesystem::file_type::directory; }
    };
    // A name in a directory, which may not exist. The folder itself has no parent.
    struct Place {
        Entry* parent;
        std::string path;
        Entry* entry;
    };
    struct Planning;

    Place resolve(std::string_view path, bool follow, LockMode mode);
    Place child(const Place& directory, const std::string& name, LockMode mode);
    Place resolve_existing(std::string_view path, bool follow, LockMode mode);
    Place resolve_file(std::string_view path, LockMode mode);
    Place resolve_new(std::string_view path);
    std::vector<std::string> names_in(const Place& directory);
    void require_changeable(const Place& place);
    Entry& adopt_staged(const os::OpenFile& staging, uint64_t number);
    Place resolve_replaced(std::string_view path);
    os::OpenFile staging_like(const Entry& parent);
    os::OpenFile stage_file(const os::OpenFile& staging);
    Entry& stage_replacement(const Place& place, bool keeps_content);
    Metadata metadata_in_view(const Entry& entry);
    os::OpenFile open_staged(const Entry& entry, int flags);
    void write_staged(const Entry& entry, int flags, uint64_t offset, std::string_view bytes);
    void sync_staged(const std::vector<const Entry*>& files);
    static void put(const Place& place, Entry* entry);
    Fingerprint fingerprint_for_metadata(const Entry& entry) const;
    void plan_metadata(const Entry& entry, const std::string& path, Planning& planning);
    void plan_entries(const Entry& directory, const std::string& path, Planning& planning);

    OriginalFiles originals_;
    Staging& staging_;
    const TakeLock take_lock_;
    std::deque<Entry> entries_;             // The first is the folder.
    std::vector<std::string> overwritten_;  // The originals that get another content.
    UnsyncedFiles unsynced_;
    uint64_t last_number_ = 0;
};

}  // namespace cinnabar::services
