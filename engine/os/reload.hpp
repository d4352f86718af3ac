// Makes a file's page cache agree with its device.
//
// When a write-back fails, Linux reports that once and marks the page clean. The cache then shows
// bytes that the device lacks, also to the next process, and no later sync writes them. Storing
// them again is not enough: ext4 of Linux 6.12 then writes a reserved block without marking it as
// written, and it reads as zeros after a remount. Such a page has to leave the cache.
#pragma once

#include "os/file.hpp"

namespace cinnabar::os {

// Afterwards everything that the file shows is durable, and later writes and syncs can be trusted.
// Dirty pages are written. A page whose write-back has failed gets the device's content, or keeps
// its own if a process has it mapped. So the result is a state that a power failure could have
// left. The cache of the file is dropped, and its next reads go to the device.
//
// The file is open for reading and writing. No process writes to it during the call, and no other
// thread uses the descriptor. The call consumes the descriptor's earlier write-back errors; one
// that is opened afterwards reports none of them either. It does nothing on tmpfs.
// Errors: io, disk_full (the device still fails), no_memory.
Result<void> reload_from_device(const File& file);

}  // namespace cinnabar::os
