// Finds the blocks of a file, or the free blocks of a file system, on their device. This is a part
// of failing_disk.hpp. The functions throw if the system refuses them.
#pragma once

#include <fcntl.h>
#include <linux/btrfs.h>
#include <linux/btrfs_tree.h>
#include <linux/fiemap.h>
#include <linux/fsmap.h>
#include <linux/magic.h>
#include <sys/ioctl.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <algorithm>
#include <cstring>
#include <filesystem>
#include <string>
#include <system_error>
#include <vector>

namespace cinnabar::disk_blocks {

// <linux/fs.h> has this number, but conflicts with <sys/mount.h> in some versions of glibc.
inline constexpr unsigned long kFiemapRequest = _IOWR('f', 11, fiemap);

struct Range {
    off_t offset;
    size_t bytes;
};

inline void check(int64_t result, const std::string& action) {
    if (result < 0) throw std::system_error(errno, std::generic_category(), action);
}

struct Descriptor {
    Descriptor() = default;
    Descriptor(const std::filesystem::path& file, int flags) { open(file, flags); }
    Descriptor(const Descriptor&) = delete;
    Descriptor& operator=(const Descriptor&) = delete;
    ~Descriptor() { ::close(number); }
    void open(const std::filesystem::path& file, int flags) {
        ::close(number);
        number = ::open(file.c_str(), flags | O_CLOEXEC, 0600);
        check(number, "open " + file.string());
    }
    int number = -1;
};

// btrfs reports addresses in a space of its own, which its chunk tree maps to the device.
inline uint64_t device_offset(const Descriptor& file, uint64_t address) {
    struct statfs file_system = {};
    check(::fstatfs(file.number, &file_system), "identify the file system");
    if (file_system.f_type != BTRFS_SUPER_MAGIC) return address;
    btrfs_ioctl_search_args search = {};
    search.key.tree_id = BTRFS_CHUNK_TREE_OBJECTID;
    search.key.min_objectid = search.key.max_objectid = BTRFS_FIRST_CHUNK_TREE_OBJECTID;
    search.key.min_type = search.key.max_type = BTRFS_CHUNK_ITEM_KEY;
    search.key.max_offset = address;
    search.key.max_transid = UINT64_MAX;
    for (;;) {
        search.key.nr_items = 1;
        check(::ioctl(file.number, BTRFS_IOC_TREE_SEARCH, &search), "list the chunks");
        if (search.key.nr_items == 0)
            throw std::system_error(ENXIO, std::generic_category(), "find a chunk");
        btrfs_ioctl_search_header header = {};
        btrfs_chunk chunk = {};
        std::memcpy(&header, search.buf, sizeof header);
        std::memcpy(&chunk, search.buf + sizeof header, sizeof chunk);
        if (address < header.offset + chunk.length)
            return chunk.stripe.offset + (address - header.offset);
        search.key.min_offset = header.offset + 1;
    }
}

// The extents of the file that have these FIEMAP flags, from an offset in the file on.
inline std::vector<Range> blocks_of(const std::filesystem::path& file, uint32_t flags,
                                    uint64_t from_offset, uint32_t extents_max = 4096) {
    std::vector<uint64_t> memory((sizeof(fiemap) + extents_max * sizeof(fiemap_extent)) / 8);
    auto* const map = reinterpret_cast<fiemap*>(memory.data());
    map->fm_start = from_offset;
    map->fm_length = FIEMAP_MAX_OFFSET - from_offset;
    map->fm_extent_count = extents_max;
    const Descriptor opened(file, O_RDONLY);
    check(::ioctl(opened.number, kFiemapRequest, map), "list the blocks of " + file.string());
    std::vector<Range> ranges;
    for (uint32_t index = 0; index < map->fm_mapped_extents; ++index) {
        const fiemap_extent& extent = map->fm_extents[index];
        if ((extent.fe_flags & (flags | FIEMAP_EXTENT_UNKNOWN)) != flags) continue;
        const uint64_t skipped = from_offset - std::min<uint64_t>(from_offset, extent.fe_logical);
        ranges.push_back({static_cast<off_t>(device_offset(opened, extent.fe_physical + skipped)),
                          extent.fe_length - skipped});
    }
    return ranges;
}

// btrfs does not support this.
inline std::vector<Range> free_blocks(const std::filesystem::path& root) {
    constexpr uint32_t kRecordsMax = 4096;
    std::vector<uint64_t> memory(fsmap_sizeof(kRecordsMax) / 8);
    auto* const map = reinterpret_cast<fsmap_head*>(memory.data());
    map->fmh_count = kRecordsMax;
    fsmap& last = map->fmh_keys[1];
    last.fmr_device = last.fmr_flags = UINT32_MAX;
    last.fmr_physical = last.fmr_owner = last.fmr_offset = UINT64_MAX;
    check(::ioctl(Descriptor(root, O_RDONLY).number, FS_IOC_GETFSMAP, map), "list the free blocks");
    std::vector<Range> ranges;
    for (uint32_t index = 0; index < map->fmh_entries; ++index)
        if (const fsmap& record = map->fmh_recs[index];
            (record.fmr_flags & FMR_OF_SPECIAL_OWNER) != 0 && record.fmr_owner == FMR_OWN_FREE)
            ranges.push_back({static_cast<off_t>(record.fmr_physical), record.fmr_length});
    return ranges;
}

}  // namespace cinnabar::disk_blocks
