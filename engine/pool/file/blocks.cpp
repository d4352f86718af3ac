#include "pool/file/blocks.hpp"

#include <sys/statvfs.h>

#include <utility>
#include <vector>

#include "medium/domain.hpp"
#include "os/extents.hpp"
#include "os/file_system.hpp"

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
std::optional<Shortfall> shortfall_by_extents(const os::File& file, uint64_t file_bytes) {
    const auto extents = os::extents_of(file, {0, file_bytes});
    if (!extents) return std::nullopt;
    Shortfall found;
    uint64_t at = 0;
    for (const os::Extent& extent : *extents) {
        found.add(found.holes, at, extent.begin);
        if (extent.is_shared) found.add(found.shared, extent.begin, extent.end);
        at = extent.end;
    }
    found.add(found.holes, at, file_bytes);
    return found;
}

// The number of blocks says how much is missing, but not where.
Shortfall shortfall_by_count(const os::File& file, uint64_t file_bytes) {
    constexpr uint64_t kStatBlockBytes = 512;
    const auto status = file.status();
    if (!status) return {};
    const uint64_t present = static_cast<uint64_t>(status->st_blocks) * kStatBlockBytes;
    if (present >= file_bytes) return {};
    return {{{0, file_bytes}}, {}, file_bytes - present};
}

// An allocation that fails keeps the blocks that it got, and would leave the disk full.
Result<void> check_free_space(const os::File& file, uint64_t needed) {
    struct statvfs place = {};
    if (needed == 0 || ::fstatvfs(file.descriptor(), &place) != 0 || place.f_blocks == 0) return {};
    const uint64_t free = uint64_t{place.f_bfree} * place.f_frsize;
    if (needed <= free) return {};
    return fail(Errc::disk_full,
                quoted(file.path()) + " is a sparse or reflinked copy that needs " +
                    size_text(needed) + " more space, but its file system has " + size_text(free) +
                    " free; free some space, or move the file to another file system");
}

Result<void> allocate_ranges(const os::File& file, int mode, const std::vector<ByteRange>& ranges) {
    for (const ByteRange& range : ranges) {
        if (TEMP_FAILURE_RETRY(::fallocate(file.descriptor(), mode,
                                           static_cast<off_t>(range.offset_bytes),
                                           static_cast<off_t>(range.length_bytes))) == 0)
            continue;
        if (errno == EOPNOTSUPP || errno == ENOSYS) break;
        return os::failed_to("allocate the missing blocks of", file.path());
    }
    return {};
}

}  // namespace

Result<void> allocate_blocks(const os::File& pool, uint64_t file_bytes, Emulate emulate) {
    const auto listed = shortfall_by_extents(pool, file_bytes);
    Shortfall missing = listed ? *listed : shortfall_by_count(pool, file_bytes);
    if (!missing.shared.empty() && emulate == Emulate::no &&
        medium::find_domain(pool.descriptor()) == Domain::page &&
        (os::file_system_of(pool.descriptor()).copies_on_write ||
         !check_free_space(pool, missing.bytes)))
        for (const ByteRange& range : std::exchange(missing.shared, {}))
            missing.bytes -= range.length_bytes;
    return check_free_space(pool, missing.bytes)
        .and_then([&] { return allocate_ranges(pool, 0, missing.holes); })
        .and_then([&] { return allocate_ranges(pool, FALLOC_FL_UNSHARE_RANGE, missing.shared); });
}

Result<void> check_space_to_read(const os::File& pool, uint64_t file_bytes) {
    if (os::file_system_of(pool.descriptor()).name != "tmpfs") return {};
    return check_free_space(pool, shortfall_by_count(pool, file_bytes).bytes);
}

bool is_hole(int file, ByteRange range) {
    const off_t data = ::lseek(file, static_cast<off_t>(range.offset_bytes), SEEK_DATA);
    if (data < 0) return errno == ENXIO;
    return static_cast<uint64_t>(data) >= range.offset_bytes + range.length_bytes;
}

}  // namespace cinnabar::pool
