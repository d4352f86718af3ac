// Makes a file's page cache agree with its device.
//
// When a write-back fails, Linux reports that once and marks the page clean. The cache then shows
// bytes that the device lacks, also to the next process, and no later sync writes them. Storing
// them again is not enough: ext4 of Linux 6.12 then writes a reserved block without marking it as
// written, and it reads as zeros after a remount. Such a page has to leave the cache.
//
// The kernel keeps the pages that a process has mapped, such as a reader of the pool. Only mincore
// would list those, and systemd's filter kills a process for that call. So the caller names each
// range before it relies on it, and that range is compared with the device.
#pragma once

#include <memory>
#include <mutex>
#include <vector>

#include "os/extents.hpp"

namespace cinnabar::os {

class Reload {
  public:
    // Writes the dirty pages, and drops the cache. A page whose write-back has failed gets the
    // device's content, or keeps its own if a process has it mapped. So the result is a state that
    // a power failure could have left, and later writes and syncs can be trusted.
    //
    // The file is open for reading and writing, and no other process writes to it. Returns null on
    // tmpfs. It consumes the file's earlier write-back errors.
    // Errors: io, disk_full (the device still fails), no_memory.
    static Result<std::unique_ptr<Reload>> begin(const File& file);

    // Afterwards all that the range shows is durable. Any thread may call it, while no other call
    // uses the descriptor or stores to the file. Errors: as begin().
    Result<void> settle(ByteRange range);

  private:
    explicit Reload(File file);
    Result<void> settle_reserved_blocks(const std::vector<Extent>& extents);
    bool starts_to_read(uint64_t page) const;
    void mark_settled(uint64_t begin, uint64_t end);

    const File file_;
    std::mutex mutex_;
    std::vector<bool> is_settled_;  // For each page.
};

// Both steps, for a caller that relies on these ranges, or by default on the whole file.
Result<void> reload_from_device(const File& file,
                                const std::vector<ByteRange>& ranges = {{0, INT64_MAX}});

}  // namespace cinnabar::os
