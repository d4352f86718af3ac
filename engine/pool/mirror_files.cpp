#include "pool/mirror_files.hpp"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "format/codec.hpp"
#include "pool/blocks.hpp"
#include "pool/file_mapping.hpp"
#include "pool/pmemobj_bytes.hpp"
#include "pool/pmemobj_header.hpp"
#include "pool/pool.hpp"
#include "pool/superblock.hpp"

namespace cinnabar::pool {

namespace {

constexpr std::string_view kCorruptPmemobj = "corrupt_pmemobj";

// The kernel would refuse the size with SIGXFSZ, which ends the process.
bool is_allowed_size(uint64_t bytes) {
    rlimit limit = {};
    return ::getrlimit(RLIMIT_FSIZE, &limit) != 0 || bytes <= limit.rlim_cur;
}

uint64_t size_of(const LockedFile& file) {
    struct stat status = {};
    return ::fstat(file.descriptor, &status) == 0 ? static_cast<uint64_t>(status.st_size) : 0;
}

bool read_whole(int file, uint64_t offset, std::span<std::byte> to) {
    errno = EIO;  // A short read sets none.
    return ::pread(file, to.data(), to.size(), static_cast<off_t>(offset)) ==
           static_cast<ssize_t>(to.size());
}

Result<std::unique_ptr<FileMapping>> map_to_compare(const LockedFile& file, uint64_t bytes) {
    if (auto done =
            file.resize(std::max(bytes, size_of(file))).and_then([&] { return file.sync(); });
        !done)
        return fail(std::move(done.error()));
    auto mapping = FileMapping::map(file.path, file.descriptor, PROT_READ, MAP_SHARED, bytes, 0);
    if (mapping) ::madvise((*mapping)->base(), bytes, MADV_RANDOM);
    return mapping;
}

}  // namespace

Result<void> LockedFile::write(uint64_t offset, Bytes bytes) const {
    if (!is_allowed_size(offset + bytes.size()))
        return fail(system_error(EFBIG, "write " + quoted(path)));
    while (!bytes.empty()) {
        const ssize_t written = TEMP_FAILURE_RETRY(
            ::pwrite(descriptor, bytes.data(), bytes.size(), static_cast<off_t>(offset)));
        if (written < 0) {
            const int number = errno;
            return fail(system_error(number, "write " + quoted(path)));
        }
        offset += static_cast<uint64_t>(written);
        bytes = bytes.subspan(static_cast<size_t>(written));
    }
    return {};
}

Result<void> LockedFile::sync() const {
    if (::fdatasync(descriptor) == 0) return {};
    const int number = errno;
    return fail(system_error(number, "sync " + quoted(path)));
}

Result<void> LockedFile::resize(uint64_t bytes) const {
    const uint64_t present = size_of(*this);
    int number = bytes > present && !is_allowed_size(bytes) ? EFBIG : EINTR;
    while (number == EINTR && bytes > present)
        number = ::posix_fallocate(descriptor, static_cast<off_t>(present),
                                   static_cast<off_t>(bytes - present));
    if (bytes < present)
        number = ::ftruncate(descriptor, static_cast<off_t>(bytes)) == 0 ? 0 : errno;
    if (number != 0 && bytes != present)
        return fail(
            system_error(number, "give " + quoted(path) + " a size of " + size_text(bytes)));
    return allocate_blocks(descriptor, bytes, quoted(path));
}

Result<void> LockedFile::copy_from(const LockedFile& source, ByteRange range) const {
    constexpr uint64_t kPieceBytes = uint64_t{256} << 10;
    std::vector<std::byte> wanted(kPieceBytes);
    std::vector<std::byte> present(kPieceBytes);
    const uint64_t end = range.offset_bytes + range.length_bytes;
    for (uint64_t at = range.offset_bytes; at < end; at += kPieceBytes) {
        const ByteRange piece{at, std::min(kPieceBytes, end - at)};
        if (is_hole(source.descriptor, piece) && is_hole(descriptor, piece)) continue;
        const auto bytes = std::span(wanted).first(piece.length_bytes);
        if (!read_whole(source.descriptor, at, bytes)) {
            const int number = errno;
            return fail(system_error(
                number, "read " + quoted(source.path) + " at byte " + std::to_string(at)));
        }
        if (read_whole(descriptor, at, std::span(present).first(bytes.size())) &&
            std::memcmp(present.data(), bytes.data(), bytes.size()) == 0)
            continue;
        if (auto done = write(at, bytes); !done) return done;
    }
    return {};
}

// Both files are synced first. Otherwise a power failure could take back the copy that was chosen,
// after the other one was overwritten.
Result<std::vector<Difference>> reconcile(const Pairing& pairing, const LockedFile& pool,
                                          const LockedFile& mirror, Scope scope) {
    const format::Superblock& superblock = pairing.catalogue.superblock;
    const uint64_t bytes = end_of_segments(superblock, 0).value_or(0);
    if (std::min(size_of(pool), size_of(mirror)) < bytes) scope = Scope::all;
    const auto own = map_to_compare(pool, bytes);
    if (!own) return fail(own.error());
    const auto other = map_to_compare(mirror, bytes);
    if (!other) return fail(other.error());
    Space space = space_of(superblock, (*own)->base(), pairing.catalogue.offset);
    space.mirror = (*other)->base();
    space.find_unreadable = read_ahead_and_probe;

    const auto file_of = [&](Side side) -> const LockedFile& {
        return side == Side::pool ? pool : mirror;
    };
    std::vector<Difference> found = compare_copies(space, scope);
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

Result<void> restore_pmemobj_bytes(const LockedFile& target, const LockedFile& source,
                                   const Probed& of_source) {
    const uint64_t catalogue = of_source.catalogue_offset;
    const uint64_t after = catalogue + sizeof(format::Catalogue);
    const uint64_t far_row = mirror_row_offsets({of_source.superblock, catalogue})[1];
    std::vector<ByteRange> ranges{{0, catalogue}, {after, far_row - std::min(after, far_row)}};
    const std::vector<ByteRange> data = data_of_zones(of_source.file_bytes);
    for (size_t zone = 1; zone < data.size(); ++zone) {
        const uint64_t begin = data[zone - 1].offset_bytes + data[zone - 1].length_bytes;
        ranges.push_back({begin, data[zone].offset_bytes - begin});
    }
    if (auto done = target.resize(of_source.file_bytes); !done) return done;
    for (const ByteRange& range : ranges)
        if (auto done = target.copy_from(source, range); !done) return done;
    // The flag is about the source's device. Clearing it syncs the file.
    return clear_open_flag(target.descriptor, quoted(target.path));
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
    const Descriptor own(::open(pool.c_str(), O_RDONLY | O_CLOEXEC | O_NOCTTY));
    const Descriptor other(::open(mirror.c_str(), O_RDONLY | O_CLOEXEC | O_NOCTTY));
    const auto probed = probe(mirror, other.get());
    if (!probed) return as_difference(Side::mirror, probed.error());
    const ByteRange heap_size{kHeapBytesOffset, sizeof(uint64_t)};
    if (probed->is_longer) return Difference{Side::mirror, heap_size, kOutdated};
    for (const ByteRange& range :
         {kSummedHeader, kHeaderSum, kSummedDescriptor, kSummedHeapHeader, heap_size}) {
        std::vector<std::byte> wanted(range.length_bytes);
        std::vector<std::byte> present(range.length_bytes);
        if (read_whole(own.get(), range.offset_bytes, wanted) &&
            (!read_whole(other.get(), range.offset_bytes, present) || present != wanted))
            return Difference{Side::mirror, range,
                              range == heap_size ? kOutdated : kCorruptPmemobj};
    }
    return std::nullopt;
}

}  // namespace cinnabar::pool
