// A member's folder: the marker that names its owner, and the files of its snapshots.
#pragma once

#include <filesystem>

#include "os/file.hpp"
#include "raft_memory.hpp"
#include "values.hpp"

namespace cinnabar::libraft {

// The file stays readable through this object after its name has been removed.
struct StoredSnapshot {
    SnapshotInfo info;
    os::File file;
};

// Verifies the file, and returns the snapshot in libraft's form.
Result<RaftMemory<raft_snapshot>> read_snapshot(const StoredSnapshot& snapshot);

// Any thread may call any method.
class Folder {
  public:
    explicit Folder(std::filesystem::path path) : path_(std::move(path)) {}
    const std::filesystem::path& path() const { return path_; }

    // Returns whether the folder has the marker of this member. It refuses that of another member,
    // and libraft's own files.
    Result<bool> is_marked(raft_id member) const;
    // The marker is durable at return.
    Result<void> mark(raft_id member) const;

    // The file is durable at return. It is not in use until the pool names it.
    Result<StoredSnapshot> write_snapshot(const raft_snapshot& snapshot, uint64_t number) const;
    Result<StoredSnapshot> open_snapshot(SnapshotInfo info) const;
    // Removes the files that a crash has left. One that cannot be removed only wastes space.
    void remove_snapshots_except(uint64_t number) const;

  private:
    std::filesystem::path snapshot_path(uint64_t number) const;

    std::filesystem::path path_;
};

}  // namespace cinnabar::libraft
