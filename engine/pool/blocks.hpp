// The blocks behind a pool file. A mapped page for which the file system finds no block raises
// SIGBUS. Pool::create allocates all blocks, but a copy may be sparse, or share them (a reflink).
#pragma once

#include <cstdint>
#include <string>

#include "cinnabar/result.hpp"

namespace cinnabar::pool {

// Gives the file a block of its own for each of its `file_bytes`, and changes no byte. Where the
// file system cannot do that, it only checks the free space. `name` is the quoted path.
// Errors: disk_full, io.
Result<void> allocate_blocks(int file, uint64_t file_bytes, const std::string& name);

// Checks that the file can be read through a mapping. On tmpfs, reading a hole fills it.
// Errors: disk_full.
Result<void> check_space_to_read(int file, uint64_t file_bytes, const std::string& name);

// Whether the file has no data in this range.
bool is_hole(int file, ByteRange range);

}  // namespace cinnabar::pool
