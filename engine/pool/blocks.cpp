#include "pool/blocks.hpp"

#include <fcntl.h>
#include <linux/fiemap.h>
#include <linux/fs.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

#include <array>
#include <cerrno>
#include <optional>
#include <span>
#include <vector>

#include "pool/system.hpp"

namespace cinnabar::pool {

namespace {

// The ranges that need new blocks, and the size of those blocks.
struct Shortfall {
    std::vector<ByteRange> holes;
    std::vector<ByteRange> shared;
    uint64_t bytes = 0;

    void add(std::vector<ByteRange>& kind, uint64_t begin, uint64_t end) {
        if (begin >= end) return;
        kind.push_back({begin, end - begin});
        bytes += end - begin;
    }
};

// Returns nothing if the file system does not list extents.
std::optional<Shortfall> shortfall_by_extents(int file, uint64_t file_bytes) {
    constexpr uint32_t kExtentsAtOnce = 64;
    Shortfall found;
    uint64_t at = 0;
    while (at < file_bytes) {
        alignas(fiemap)
            std::array<std::byte, sizeof(fiemap) + kExtentsAtOnce * sizeof(fiemap_extent)>
                buffer = {};
        auto* const map = reinterpret_cast<fiemap*>(buffer.data());
        map->fm_start = at;
        map->fm_length = file_bytes - at;
        map->fm_extent_count = kExtentsAtOnce;
        if (::ioctl(file, FS_IOC_FIEMAP, map) != 0) return std::nullopt;
        if (map->fm_mapped_extents == 0) break;
        for (const fiemap_extent& extent : std::span(&map->fm_extents[0], map->fm_mapped_extents)) {
            const uint64_t begin = std::max<uint64_t>(extent.fe_logical, at);
            found.add(found.holes, at, begin);
            at = std::min<uint64_t>(extent.fe_logical + extent.fe_length, file_bytes);
            if ((extent.fe_flags & FIEMAP_EXTENT_SHARED) != 0) found.add(found.shared, begin, at);
        }
    }
    found.add(found.holes, at, file_bytes);
    return found;
}

// The number of blocks says how much is missing, but not where.
Shortfall shortfall_by_count(int file, uint64_t file_bytes) {
    constexpr uint64_t kStatBlockBytes = 512;
    struct stat status = {};
    if (::fstat(file, &status) != 0) return {};
    const uint64_t present = static_cast<uint64_t>(status.st_blocks) * kStatBlockBytes;
    if (present >= file_bytes) return {};
    return {{{0, file_bytes}}, {}, file_bytes - present};
}

// An allocation that fails keeps the blocks that it got, and would leave the disk full.
Result<void> check_free_space(int file, uint64_t needed, const std::string& name) {
    struct statvfs place = {};
    if (needed == 0 || ::fstatvfs(file, &place) != 0 || place.f_blocks == 0) return {};
    const uint64_t free = uint64_t{place.f_bfree} * place.f_frsize;
    if (needed <= free) return {};
    return fail(Errc::disk_full,
                name + " is a sparse or reflinked copy that needs " + size_text(needed) +
                    " more space, but its file system has " + size_text(free) +
                    " free; free some space, or move the file to another file system");
}

Result<void> allocate_ranges(int file, int mode, const std::vector<ByteRange>& ranges,
                             const std::string& name) {
    for (const ByteRange& range : ranges) {
        if (TEMP_FAILURE_RETRY(::fallocate(file, mode, static_cast<off_t>(range.offset_bytes),
                                           static_cast<off_t>(range.length_bytes))) == 0)
            continue;
        if (errno == EOPNOTSUPP || errno == ENOSYS) break;
        return fail(system_error(errno, "allocate the missing blocks of " + name));
    }
    return {};
}

}  // namespace

Result<void> allocate_blocks(int file, uint64_t file_bytes, const std::string& name) {
    const auto listed = shortfall_by_extents(file, file_bytes);
    const Shortfall missing = listed ? *listed : shortfall_by_count(file, file_bytes);
    return check_free_space(file, missing.bytes, name)
        .and_then([&] { return allocate_ranges(file, 0, missing.holes, name); })
        .and_then(
            [&] { return allocate_ranges(file, FALLOC_FL_UNSHARE_RANGE, missing.shared, name); });
}

Result<void> check_space_to_read(int file, uint64_t file_bytes, const std::string& name) {
    if (file_system_of(file).name != "tmpfs") return {};
    return check_free_space(file, shortfall_by_count(file, file_bytes).bytes, name);
}

bool is_hole(int file, ByteRange range) {
    const off_t data = ::lseek(file, static_cast<off_t>(range.offset_bytes), SEEK_DATA);
    if (data < 0) return errno == ENXIO;
    return static_cast<uint64_t>(data) >= range.offset_bytes + range.length_bytes;
}

}  // namespace cinnabar::pool
