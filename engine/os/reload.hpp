// Makes a file's page cache agree with its device.
//
// When a write-back fails, Linux reports that once and marks the page clean. The cache then shows
// bytes that the device lacks, also to the next process, and no later sync writes them. Storing
// them again is not enough: ext4 of Linux 6.12 then writes a reserved block without marking it as
// written, and it reads as zeros after a remount. Such a page has to leave the cache.
//
// The kernel keeps the pages that a process has mapped, such as a reader of the pool. Only mincore
// would list those, and systemd's filter kills a process for that call. So a few *witnesses* show
// whether any process has the file mapped. If one has, the caller names each range before it relies
// on it, and that range is compared with the device.
#pragma once

#include <mutex>
#include <vector>

#include "os/file.hpp"

namespace cinnabar::os {

class Reload {
  public:
    // Writes the dirty pages, and drops the cache. A page whose write-back has failed gets the
    // device's content, or keeps its own if a process has it mapped. So the result is a state that
    // a power failure could have left, and later writes and syncs can be trusted.
    //
    // The file is open for reading and writing, and no other process writes to it. `witnesses` are
    // offsets of written pages that a process which maps the file will have touched. Returns null
    // if no range needs settle(), as on tmpfs. It consumes the file's earlier write-back errors.
    // Errors: io, disk_full (the device still fails), no_memory.
    static Result<std::unique_ptr<Reload>> begin(const File& file,
                                                 const std::vector<uint64_t>& witnesses);

    // Afterwards all that the range shows is durable. Any thread may call it, while no other call
    // uses the descriptor or stores to the range. Errors: as begin().
    Result<void> settle(ByteRange range);

  private:
    explicit Reload(File file) : file_(std::move(file)) {}

    const File file_;
    std::mutex mutex_;
};

// Both steps, for a caller that relies on these ranges, or by default on the whole file. The first
// page is the witness.
Result<void> reload_from_device(const File& file,
                                const std::vector<ByteRange>& ranges = {{0, INT64_MAX}});

}  // namespace cinnabar::os
