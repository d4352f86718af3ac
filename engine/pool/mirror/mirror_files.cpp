#include "pool/mirror/mirror_files.hpp"

#include <cstring>

#include "format/codec.hpp"
#include "os/mapping.hpp"
#include "os/sync_owner.hpp"
#include "pool/catalogue/superblock.hpp"
#include "pool/file/blocks.hpp"
#include "pool/pmemobj/metadata.hpp"

namespace cinnabar::pool {

namespace {

constexpr std::string_view kCorruptPmemobj = "corrupt_pmemobj";

Result<std::unique_ptr<os::Mapping>> map_to_compare(const os::File& file, uint64_t bytes) {
    return resize_and_allocate(file, std::max(bytes, file.size()))
        .and_then([&] { return file.sync(); })
        .and_then([&] { return os::Mapping::map(file, os::Mapping::Access::read_random, bytes); });
}

}  // namespace

Result<void> resize_and_allocate(const os::File& file, uint64_t bytes) {
    return file.resize(bytes).and_then([&] { return allocate_blocks(file, bytes); });
}

Result<void> copy_range(const os::File& source, const os::File& target, ByteRange range) {
    constexpr uint64_t kPieceBytes = uint64_t{256} << 10;
    std::vector<std::byte> wanted, present;
    const uint64_t end = range.offset_bytes + range.length_bytes;
    for (uint64_t at = range.offset_bytes; at < end; at += kPieceBytes) {
        const ByteRange piece{at, std::min(kPieceBytes, end - at)};
        if (is_hole(source.descriptor(), piece) && is_hole(target.descriptor(), piece)) continue;
        wanted.resize(piece.length_bytes);
        present.resize(piece.length_bytes);
        if (source.read(at, wanted) != wanted.size())
            return fail(os::system_error(
                EIO, "read " + quoted(source.path()) + " at byte " + std::to_string(at)));
        if (target.read(at, present) == present.size() &&
            std::memcmp(present.data(), wanted.data(), wanted.size()) == 0)
            continue;
        if (auto done = target.write(at, wanted); !done) return done;
    }
    return {};
}

// Both files are synced first. Otherwise a power failure could take back the copy that was chosen,
// after the other one was overwritten.
Result<std::vector<Difference>> reconcile(const Pairing& pairing, const PoolLock& of_pool,
                                          const PoolLock& of_mirror, Scope scope) {
    const os::File pool = of_pool.file(), mirror = of_mirror.file();
    const format::Superblock& superblock = pairing.catalogue.superblock;
    const uint64_t bytes = end_of_segments(superblock, 0).value_or(0);
    if (std::min(pool.size(), mirror.size()) < bytes) scope = Scope::all;
    const auto own = map_to_compare(pool, bytes);
    if (!own) return fail(own.error());
    const auto other = map_to_compare(mirror, bytes);
    if (!other) return fail(other.error());
    Space space = space_of(superblock, (*own)->base(), pairing.catalogue.offset);
    space.mirror = (*other)->base();
    space.find_unreadable = [&](const std::byte* from, uint64_t length) {
        const uint64_t offset = space.offset_of(from);
        if (offset < bytes)
            of_pool.settle({offset, length});
        else
            of_mirror.settle({static_cast<uint64_t>(from - space.mirror), length});
        return os::read_ahead_and_probe(from, length);
    };

    const auto file_of = [&](Side side) -> const os::File& {
        return side == Side::pool ? pool : mirror;
    };
    std::vector<Difference> found = compare_copies(space, scope);
    for (const os::File& file : {pool, mirror})
        if (auto settled = file.syncs()->status(); !settled)
            return fail(std::move(settled.error()));
    for (const Difference& one : found) {
        const Bytes right(space.in(opposite(one.wrong), one.range.offset_bytes),
                          one.range.length_bytes);
        if (auto done = file_of(one.wrong).write(one.range.offset_bytes, right); !done)
            return fail(std::move(done.error()));
    }
    // The rows come last, because a page that was copied holds the other file's.
    for (const auto& [one, row] : wrong_mirror_rows(pairing)) {
        if (auto done = file_of(one.wrong).write_durably(one.range.offset_bytes, row); !done)
            return fail(std::move(done.error()));
        found.push_back(one);
    }
    if (found.empty()) return found;
    return pool.sync().and_then([&] { return mirror.sync(); }).map([&] { return found; });
}

Result<void> restore_pmemobj_bytes(const os::File& target, const os::File& source,
                                   const Probed& of_source) {
    if (auto known = check_tested_layout(source); !known) return known;
    const uint64_t catalogue = of_source.catalogue_offset;
    const uint64_t after = catalogue + sizeof(format::Catalogue);
    const uint64_t far_row = mirror_row_offsets({of_source.superblock, catalogue})[1];
    std::vector<ByteRange> ranges{{0, catalogue}, {after, far_row - std::min(after, far_row)}};
    const std::vector<ByteRange> data = data_of_zones(of_source.file_bytes);
    for (size_t zone = 1; zone < data.size(); ++zone) {
        const uint64_t begin = data[zone - 1].offset_bytes + data[zone - 1].length_bytes;
        ranges.push_back({begin, data[zone].offset_bytes - begin});
    }
    if (auto done = resize_and_allocate(target, of_source.file_bytes); !done) return done;
    for (const ByteRange& range : ranges)
        if (auto done = copy_range(source, target, range); !done) return done;
    // The flag is about the source's device. Clearing it syncs the file.
    return clear_open_flag(target);
}

std::optional<Difference> as_difference(Side side, const Error& error) {
    if (error.code != Errc::corrupt && error.code != Errc::truncated &&
        error.code != Errc::not_a_pool && error.code != Errc::wrong_layout &&
        error.code != Errc::unsupported_version && error.code != Errc::io)
        return std::nullopt;
    return Difference{side, error.range.value_or(ByteRange{}),
                      error.code == Errc::truncated ? "truncated" : kCorruptPmemobj};
}

// libpmemobj never opens the mirror. So the bytes for which it has checksums are compared instead.
std::optional<Difference> check_pmemobj_bytes(const std::filesystem::path& pool,
                                              const std::filesystem::path& mirror) {
    const os::File other = os::File::open_quietly(mirror);
    const auto probed = probe(mirror, other.descriptor());
    if (!probed) return as_difference(Side::mirror, probed.error());
    const auto range = probed->is_longer || probed->heap_lags
                           ? heap_size_range()
                           : first_difference(os::File::open_quietly(pool), other);
    if (!range) return std::nullopt;
    return Difference{Side::mirror, *range,
                      range == heap_size_range() ? kOutdated : kCorruptPmemobj};
}

}  // namespace cinnabar::pool
