#include "pool/growth.hpp"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/statvfs.h>

#include <algorithm>
#include <cerrno>
#include <string>

#include "base/system_page.hpp"
#include "format/codec.hpp"
#include "pool/fork_cleanup.hpp"
#include "pool/pmemobj_bytes.hpp"
#include "pool/superblock.hpp"

namespace cinnabar::pool {

// Segments lie on huge pages if they are as large.
uint64_t extent_alignment(uint64_t segment_bytes) {
    constexpr uint64_t kHugePageBytes = uint64_t{2} << 20;
    return std::clamp<uint64_t>(segment_bytes, format::kPageBytes, kHugePageBytes);
}

// Segments are numbered through the extents in order, so only the last extent can be continued.
format::Superblock with_extents_for(format::Superblock superblock, uint64_t file_bytes) {
    const uint64_t segment_bytes = superblock.segment_bytes;
    const uint64_t alignment = extent_alignment(segment_bytes);
    const uint64_t used = end_of_segments(superblock, 0).value_or(file_bytes);
    for (const ByteRange& data : data_of_zones(file_bytes)) {
        format::Extent& last = superblock.extents[superblock.extent_count - 1];
        const bool continues = last.file_offset >= data.offset_bytes &&
                               last.file_offset + last.segment_count * segment_bytes == used;
        const uint64_t begin =
            continues ? used
                      : (std::max(used, data.offset_bytes) + alignment - 1) / alignment * alignment;
        const uint64_t end = data.offset_bytes + data.length_bytes;
        const auto count = static_cast<uint32_t>((end - std::min(begin, end)) / segment_bytes);
        if (continues)
            last.segment_count += count;
        else if (count != 0 && superblock.extent_count < format::kExtentsMax)
            superblock.extents[superblock.extent_count++] = {begin, count, 0};
    }
    return superblock;
}

Result<uint64_t> Growth::check(uint64_t present_bytes, uint64_t wanted_bytes) const {
    const std::string doing = "grow " + quoted(path_) + " to " + size_text(wanted_bytes);
    if (wanted_bytes < present_bytes)
        return fail(Errc::invalid_argument,
                    "cannot " + doing + ": it has " + size_text(present_bytes) +
                        " already; a copy can be smaller (cinnabar copy, or copy_pool)");
    if (wanted_bytes > kPoolBytesMax)
        return fail(Errc::invalid_argument,
                    "cannot " + doing + ": the maximum is " + size_text(kPoolBytesMax));
    if (file_ < 0)
        return fail(Errc::invalid_argument,
                    "cannot " + doing + " on this file system: copy it into a larger pool");
    const uint64_t page = system_page_bytes();
    const uint64_t bytes =
        std::max(present_bytes, without_empty_zone(wanted_bytes / page * page) / page * page);
    // The kernel would refuse the size with SIGXFSZ, which ends the process.
    if (rlimit limit = {}; ::getrlimit(RLIMIT_FSIZE, &limit) == 0 && bytes > limit.rlim_cur)
        return fail(system_error(EFBIG, doing));
    if (struct statvfs place = {}; ::fstatvfs(file_, &place) == 0 && place.f_blocks != 0 &&
                                   bytes - present_bytes > uint64_t{place.f_bfree} * place.f_frsize)
        return fail(system_error(ENOSPC, doing));
    return bytes;
}

Result<void> Growth::lengthen(uint64_t present_bytes, uint64_t file_bytes) {
    if (file_bytes == present_bytes) return {};
    int number = EINTR;
    while (number == EINTR)
        number = ::posix_fallocate(file_, static_cast<off_t>(present_bytes),
                                   static_cast<off_t>(file_bytes - present_bytes));
    if (number == 0 && ::fdatasync(file_) == 0) return {};
    Error error = system_error(number != 0 ? number : errno,
                               "grow " + quoted(path_) + " to " + size_text(file_bytes));
    // If this fails too, the next open for writing does it.
    [[maybe_unused]] const int restored = ::ftruncate(file_, static_cast<off_t>(present_bytes));
    return fail(std::move(error));
}

Result<Grown> Growth::add_segments(const Space& present, uint64_t file_bytes) {
    if (const int number = extend_heap(file_, file_bytes); number != 0)
        return fail(system_error(number, "grow " + quoted(path_)));
    const format::Superblock superblock =
        with_extents_for(format::superblock_of(*present.catalogue), file_bytes);
    if (last_.size() < file_bytes)
        if (auto mapped = map(file_bytes, superblock.max_pool_bytes); !mapped)
            return fail(std::move(mapped.error()));

    Space space = space_of(superblock, const_cast<std::byte*>(last_.data()), 0);
    space.catalogue = present.catalogue;
    space.earlier_mappings = earlier_;
    space.find_unreadable = present.find_unreadable;
    std::ranges::copy(present.segments, space.segments.begin());
    return Grown{std::make_shared<const Space>(std::move(space)), superblock, file_bytes,
                 last_.size()};
}

// The mapping gets an open file description of its own. A sync through a shared one would consume
// the write-back errors that the log's next msync has to report.
Result<void> Growth::map(uint64_t file_bytes, uint64_t max_bytes) {
    const std::string own = "/proc/self/fd/" + std::to_string(file_);
    const Descriptor file(::open(own.c_str(), O_RDWR | O_CLOEXEC));
    if (!file.valid()) {
        const int number = errno;
        return fail(
            system_error(number, "open " + quoted(path_) + " again, as " + own + ", to grow it"));
    }
    const int flags = domain_ == Domain::page ? MAP_SHARED : MAP_SHARED_VALIDATE | MAP_SYNC;
    auto mapping = FileMapping::map(path_, file.get(), PROT_READ | PROT_WRITE, flags, file_bytes,
                                    max_bytes >= file_bytes ? max_bytes : 2 * file_bytes);
    if (!mapping) return fail(std::move(mapping.error()));
    const ForkBarrier barrier;  // A child unmaps them.
    mappings_.push_back(std::move(*mapping));
    earlier_.push_back(last_);
    last_ = {mappings_.back()->base(), mappings_.back()->bytes()};
    return {};
}

}  // namespace cinnabar::pool
