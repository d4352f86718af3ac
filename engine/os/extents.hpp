// The blocks of a file, as its file system lists them (FIEMAP).
#pragma once

#include <optional>
#include <vector>

#include "os/file.hpp"

namespace cinnabar::os {

struct Extent {
    uint64_t begin = 0;  // These two are offsets in the file.
    uint64_t end = 0;
    bool is_unwritten = false;  // The blocks are reserved, and read as zeros.
    bool is_delayed = false;    // The kernel expects to allocate the blocks at write-back.
    bool is_shared = false;     // Another file has the same blocks.
};

// Returns the extents in order, cut to the range, or else nothing, and sets errno.
std::optional<std::vector<Extent>> extents_of(const File& file, ByteRange range);
// Whether that error says that the file system never lists extents.
inline bool lists_no_extents(int number) {
    return number != EIO && number != ENOMEM && number != EUCLEAN;
}

}  // namespace cinnabar::os
