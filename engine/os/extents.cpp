#include "os/extents.hpp"

#include <linux/fiemap.h>
#include <linux/fs.h>
#include <sys/ioctl.h>

#include <algorithm>
#include <array>

namespace cinnabar::os {

std::optional<std::vector<Extent>> extents_of(const File& file, ByteRange range) {
    constexpr uint32_t kExtentsAtOnce = 64;
    const uint64_t end = range.offset_bytes + range.length_bytes;
    std::vector<Extent> found;
    for (uint64_t at = range.offset_bytes; at < end;) {
        alignas(fiemap)
            std::array<std::byte, sizeof(fiemap) + kExtentsAtOnce * sizeof(fiemap_extent)>
                buffer = {};
        auto* const map = reinterpret_cast<fiemap*>(buffer.data());
        map->fm_start = at;
        map->fm_length = end - at;
        map->fm_extent_count = kExtentsAtOnce;
        if (::ioctl(file.descriptor(), FS_IOC_FIEMAP, map) != 0) return std::nullopt;
        const auto* const listed = reinterpret_cast<const fiemap_extent*>(&buffer[sizeof(fiemap)]);
        for (const fiemap_extent& extent : std::span(listed, map->fm_mapped_extents)) {
            found.push_back({.begin = std::max<uint64_t>(extent.fe_logical, at),
                             .end = std::min<uint64_t>(extent.fe_logical + extent.fe_length, end),
                             .is_unwritten = (extent.fe_flags & FIEMAP_EXTENT_UNWRITTEN) != 0,
                             .is_delayed = (extent.fe_flags & FIEMAP_EXTENT_DELALLOC) != 0,
                             .is_shared = (extent.fe_flags & FIEMAP_EXTENT_SHARED) != 0});
            at = found.back().end;
        }
        if (map->fm_mapped_extents < kExtentsAtOnce) break;
    }
    return found;
}

}  // namespace cinnabar::os
