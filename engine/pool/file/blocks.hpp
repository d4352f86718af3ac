// The blocks behind a pool file. A mapped page for which the file system finds no block raises
// SIGBUS. create_pool allocates all blocks, but a copy may be sparse, or share them (a reflink).
#pragma once

#include "cinnabar/medium.hpp"
#include "os/file.hpp"

namespace cinnabar::pool {

// Gives the file a block of its own for each of its `file_bytes`, and changes no byte. Where the
// file system cannot do that, it only checks the free space.
//
// On a disk, the log writes blocks that a snapshot shares with system calls, which fail with an
// error. Those blocks stay shared if the file system lacks the space, or always copies on write.
// Errors: disk_full, io.
Result<void> allocate_blocks(const os::File& pool, uint64_t file_bytes,
                             Emulate emulate = Emulate::no);

// Checks that the file can be read through a mapping. On tmpfs, reading a hole fills it.
// Errors: disk_full.
Result<void> check_space_to_read(const os::File& pool, uint64_t file_bytes);

// Whether the file has no data in this range.
bool is_hole(int file, ByteRange range);

}  // namespace cinnabar::pool
