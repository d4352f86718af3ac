// Keeps a failed write from showing what a block held before the file got it.
//
// If the first write-back of a reserved block fails, older versions of ext4 mark the block as
// written all the same. It then reads as the data of some deleted file, where it read as zeros. A
// direct write that fails leaves the block as it was. So a block whose zeros matter is first
// written directly.
#pragma once

#include "os/file.hpp"

namespace cinnabar::os {

// Whether the file is on ext4 of a Linux before 6.15. Some of those have the correction too.
// overlayfs does not tell what is below it, so the caller says whether that counts as ext4.
enum class Overlay : uint8_t { ignored, as_ext4 };
bool may_expose_stale_blocks(const File& file, Overlay overlay);

// Opens the file again with O_DIRECT. The result has no descriptor if the file system refuses that.
// Errors: no_resource, no_memory.
Result<File> open_for_direct_writes(const File& file);

// Writes the reserved blocks of a range through `direct`, if that has a descriptor, and changes no
// byte. No thread or process writes to the range meanwhile. Errors: io, disk_full.
Result<void> write_reserved_blocks_directly(const File& file, const File& direct, ByteRange range);

}  // namespace cinnabar::os
