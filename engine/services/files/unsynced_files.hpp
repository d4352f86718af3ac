// The staged files of a transaction that have been written and not synced.
//
// Linux reports a failed write-back only to descriptors that were open at the time, or to the first
// one that asks. It forgets the error when it evicts the inode, and the file then reads as zeros.
// So each of these files stays open until it is synced. The descriptors are read-only, because a
// child of fork() would otherwise count as a writer of the committed file.
#pragma once

#include <map>

#include "os/folder.hpp"

namespace cinnabar::services {

// One thread at a time. Errors are thrown.
class UnsyncedFiles {
  public:
    UnsyncedFiles() = default;
    UnsyncedFiles(const UnsyncedFiles&) = delete;
    UnsyncedFiles& operator=(const UnsyncedFiles&) = delete;
    ~UnsyncedFiles();

    // Call this after a write, while the writing descriptor is open. It may set a final mode, with
    // which the file cannot be opened again. It syncs all files if this transaction or the whole
    // process holds too many.
    void add(const os::OpenFile& staging, uint64_t number, std::optional<uint32_t> mode = {});
    // Closes the files that are not among `numbers`, which is sorted.
    void keep_only(const std::vector<uint64_t>& numbers);
    // Syncs and closes all files. After one failure it always fails.
    void sync();

  private:
    std::map<uint64_t, os::OpenFile> files_;  // By the number of the staged entry.
    Result<void> state_;
};

}  // namespace cinnabar::services
