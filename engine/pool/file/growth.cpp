#include "pool/file/growth.hpp"

#include <sys/statvfs.h>

#include "base/system_page.hpp"
#include "format/codec.hpp"
#include "os/dax.hpp"
#include "os/fork_cleanup.hpp"
#include "pool/catalogue/superblock.hpp"
#include "pool/pmemobj/metadata.hpp"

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
    const std::string doing = "grow " + quoted(file_.path()) + " to " + size_text(wanted_bytes);
    if (os::dax_device_of(file_.status()))
        return fail(
            Errc::invalid_argument,
            "cannot " + doing + ": a pool on a DAX device cannot grow; copy it into a larger pool");
    if (wanted_bytes < present_bytes)
        return fail(Errc::invalid_argument,
                    "cannot " + doing + ": it has " + size_text(present_bytes) +
                        " already; a copy can be smaller (cinnabar copy, or copy_pool)");
    if (wanted_bytes > kPoolBytesMax)
        return fail(Errc::invalid_argument,
                    "cannot " + doing + ": the maximum is " + size_text(kPoolBytesMax));
    if (file_.descriptor() < 0)
        return fail(Errc::invalid_argument,
                    "cannot " + doing + " on this file system: copy it into a larger pool");
    if (auto known = check_tested_layout(file_); !known) return fail(std::move(known.error()));
    const uint64_t bytes =
        std::max(present_bytes, whole_pages_of(without_empty_zone(whole_pages_of(wanted_bytes))));
    if (!os::is_allowed_size(bytes)) return fail(os::system_error(EFBIG, doing));
    if (struct statvfs place = {}; ::fstatvfs(file_.descriptor(), &place) == 0 &&
                                   place.f_blocks != 0 &&
                                   bytes - present_bytes > uint64_t{place.f_bfree} * place.f_frsize)
        return fail(os::system_error(ENOSPC, doing));
    return bytes;
}

Result<void> Growth::lengthen(uint64_t present_bytes, uint64_t file_bytes) {
    if (file_bytes == present_bytes) return {};
    auto done = file_.resize(file_bytes).and_then([this] { return file_.sync(); });
    // If this fails too, the next open for writing does it.
    if (!done) (void)file_.resize(present_bytes);
    return done;
}

Result<Grown> Growth::add_segments(const Space& present, uint64_t file_bytes) {
    if (auto done = extend_heap(file_, file_bytes); !done) return fail(std::move(done.error()));
    const format::Superblock superblock =
        with_extents_for(format::superblock_of(*present.catalogue), file_bytes);
    if (last_.size() < file_bytes)
        if (auto mapped = map(file_bytes, superblock.max_pool_bytes); !mapped)
            return fail(std::move(mapped.error()));

    Space space = space_of(superblock, const_cast<std::byte*>(last_.data()), 0);
    space.catalogue = present.catalogue;
    space.earlier_mappings = earlier_;
    space.find_unreadable = present.find_unreadable;
    space.is_on_disk = present.is_on_disk;
    std::ranges::copy(present.segments, space.segments.begin());
    return Grown{std::make_shared<const Space>(std::move(space)), superblock, file_bytes,
                 last_.size()};
}

Result<void> Growth::map(uint64_t file_bytes, uint64_t max_bytes) {
    auto mapping = os::Mapping::map(mapped_, access_for(domain_), file_bytes,
                                    max_bytes >= file_bytes ? max_bytes : 2 * file_bytes);
    if (!mapping) return fail(std::move(mapping.error()));
    const os::ForkBarrier barrier;  // A child unmaps them.
    mappings_.push_back(std::move(*mapping));
    earlier_.push_back(last_);
    last_ = {mappings_.back()->base(), mappings_.back()->bytes()};
    return {};
}

}  // namespace cinnabar::pool
