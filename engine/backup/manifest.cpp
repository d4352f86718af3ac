#include "backup/manifest.hpp"

#include <xxhash.h>
#include <zstd.h>
#if defined(__x86_64__) && __has_include(<xxh_x86dispatch.h>)
#include <xxh_x86dispatch.h>  // The same hash, with the widest vectors of the processor.
#endif

#include <algorithm>
#include <bit>

#include "backup/errors.hpp"
#include "base/crc32c.hpp"
#include "log/read/resolve_stream.hpp"
#include "pool/pool.hpp"

namespace cinnabar::backup {

namespace {

constexpr uint32_t kManifestVersion = 1;
constexpr uint32_t kFull = 1, kSkewed = 2, kHasArchive = 4, kHasMirror = 8, kKnownFlags = 15;
constexpr uint64_t kLsnMax = uint64_t{1} << 62;

struct ManifestHeader {
    std::array<char, 8> magic = {'C', 'N', 'B', 'P', 'O', 'I', 'N', 'T'};
    uint32_t version = kManifestVersion;
    uint32_t flags = 0;
    uint64_t body_bytes = 0;
    format::PoolId pool = {};
    Time time = 0, previous = 0, history = 0;
    uint64_t segment_bytes = 0, pool_bytes = 0, max_pool_bytes = 0, last_stream = 0;
    uint32_t streams = 0, services = 0, regions = 0, pieces = 0;
    uint64_t body_hash = 0;
    uint32_t zero = 0;
    uint32_t sum = 0;

    uint32_t checksum() const { return crc32c(format::kSumSeed, this, sizeof *this - sizeof sum); }
};
static_assert(sizeof(ManifestHeader) == 128);

// The path follows it.
struct RegionHeader {
    uint32_t service_row = 0;
    uint32_t path_bytes = 0;
    uint64_t bytes = 0;
};

template <class Range>
void append(std::vector<std::byte>& to, const Range& values) {
    const Bytes bytes = std::as_bytes(std::span(values));
    to.insert(to.end(), bytes.begin(), bytes.end());
}

void require(bool holds, const char* otherwise) {
    if (!holds) throw_error(Errc::corrupt, std::string("is corrupt: ") + otherwise);
}

template <class T>
std::vector<T> take(Bytes& from, uint32_t count) {
    require(count <= from.size() / sizeof(T), "it has fewer entries than it states");
    std::vector<T> values(count);
    std::ranges::copy(from.first(count * sizeof(T)),
                      std::as_writable_bytes(std::span(values)).begin());
    from = from.subspan(count * sizeof(T));
    return values;
}

template <class Row>
bool is_sound(const format::PoolId& pool, const Row& row) {
    return row.sum == format::row_sum(pool, row) && row.name.front() != 0 && row.name.back() == 0;
}

void check_tables(const PoolState& pool) {
    uint64_t next_row = 0;
    for (const StreamEntry& stream : pool.streams) {
        require(stream.row >= next_row && stream.row < format::kStreamRows &&
                    is_sound(pool.id, stream.entry) && stream.number() != 0 &&
                    stream.number() <= pool.last_stream &&
                    pool.stream_of(stream.number()) == &stream && stream.mark <= stream.end &&
                    stream.end < kLsnMax && stream.end % format::kLineBytes == 0,
                "a stream is invalid");
        next_row = stream.row + 1;
    }
    next_row = 0;
    for (const ServiceEntry& service : pool.services) {
        const StreamEntry* const stream = pool.stream_of(service.entry.stream);
        require(service.row >= next_row && service.row < format::kServiceRows &&
                    is_sound(pool.id, service.entry) && service.entry.service == service.row + 1 &&
                    service.outside <= Outside::rocksdb && stream != nullptr &&
                    stream->mark <= service.mark && service.mark <= stream->end,
                "a service is invalid");
        next_row = service.row + 1;
    }
    for (const RegionEntry& region : pool.regions) {
        const std::string name = region.path.substr(region.path.rfind('/') + 1);
        require(std::ranges::count(pool.services, region.service_row, &ServiceEntry::row) == 1 &&
                    !name.empty() && name != "." && name != ".." &&
                    region.path.find('\0') == std::string::npos,
                "a region is invalid");
    }
}

bool is_valid(const Piece& piece, const Manifest& manifest) {
    const PoolState& pool = manifest.pool;
    const uint64_t length = piece.end - piece.begin;
    if (piece.begin >= piece.end || piece.bytes == 0 || piece.bytes > length ||
        piece.compressed_bytes > ZSTD_COMPRESSBOUND(uint64_t{piece.bytes}) ||
        piece.file.time > manifest.time)
        return false;
    if (piece.is_of_region())
        return manifest.is_full && piece.source < pool.regions.size() &&
               piece.end <= pool.regions[piece.source].bytes && piece.bytes == length &&
               length <= kRegionPieceBytes;
    const StreamEntry* const stream = pool.stream_of(piece.source);
    return stream != nullptr && piece.end <= stream->end &&
           (piece.begin | piece.end) % format::kLineBytes == 0 &&
           piece.begin / pool.span() == (piece.end - 1) / pool.span();
}

ManifestHeader take_header(Bytes& bytes) {
    const auto cut_short = [] { throw_error(Errc::truncated, "is cut short"); };
    if (bytes.size() < sizeof(ManifestHeader)) cut_short();
    const ManifestHeader header = take<ManifestHeader>(bytes, 1).front();
    require(header.magic == ManifestHeader().magic && header.sum == header.checksum(),
            "its header does not verify");
    if (header.version != kManifestVersion || (header.flags & ~kKnownFlags) != 0)
        throw_error(Errc::unsupported_version, "was written by a later release; use that one");
    if (bytes.size() < header.body_bytes) cut_short();
    require(bytes.size() == header.body_bytes && hash_of(bytes) == header.body_hash,
            "its content does not verify");
    require(header.time <= kTimeMax && header.previous < header.time && header.history != 0 &&
                (header.history == header.time ? (header.flags & kFull) != 0
                                               : header.history <= header.previous),
            "its times are invalid");
    require(std::has_single_bit(header.segment_bytes) &&
                header.segment_bytes >= format::kSegmentBytesMin &&
                header.segment_bytes <= format::kSegmentBytesMax &&
                header.pool_bytes <= pool::kPoolBytesMax && header.last_stream <= UINT32_MAX,
            "its sizes are invalid");
    return header;
}

Manifest decode_or_throw(Bytes bytes) {
    const ManifestHeader header = take_header(bytes);
    Manifest manifest{
        header.time,
        header.previous,
        header.history,
        (header.flags & kFull) != 0,
        (header.flags & kSkewed) != 0,
        {header.pool, header.segment_bytes, header.pool_bytes, header.max_pool_bytes,
         header.last_stream, (header.flags & kHasArchive) != 0, (header.flags & kHasMirror) != 0}};
    manifest.pool.streams = take<StreamEntry>(bytes, header.streams);
    manifest.pool.services = take<ServiceEntry>(bytes, header.services);
    manifest.pieces = take<Piece>(bytes, header.pieces);
    for (uint32_t index = 0; index < header.regions; ++index) {
        const RegionHeader region = take<RegionHeader>(bytes, 1).front();
        const std::vector<char> path = take<char>(bytes, region.path_bytes);
        manifest.pool.regions.push_back(
            {region.service_row, region.bytes, {path.begin(), path.end()}});
    }
    require(bytes.empty(), "it has more entries than it states");
    check_tables(manifest.pool);
    for (const Piece& piece : manifest.pieces)
        require(is_valid(piece, manifest), "a piece is invalid");
    return manifest;
}

}  // namespace

uint64_t PoolState::begin_of(const StreamEntry& stream) const {
    return log::retained_ordinals(stream.mark, stream.end, span()).begin * span();
}

const StreamEntry* PoolState::stream_of(uint32_t number) const {
    const auto found = std::ranges::find(streams, number, &StreamEntry::number);
    return found == streams.end() ? nullptr : &*found;
}

uint64_t hash_of(Bytes bytes) {
    return XXH3_64bits(bytes.data(), bytes.size());
}

std::vector<std::byte> encode(const Manifest& manifest) {
    const PoolState& pool = manifest.pool;
    std::vector<std::byte> bytes(sizeof(ManifestHeader));
    append(bytes, pool.streams);
    append(bytes, pool.services);
    append(bytes, manifest.pieces);
    for (const RegionEntry& region : pool.regions) {
        append(bytes,
               std::array{RegionHeader{region.service_row,
                                       static_cast<uint32_t>(region.path.size()), region.bytes}});
        append(bytes, region.path);
    }
    const Bytes body = Bytes(bytes).subspan(sizeof(ManifestHeader));
    ManifestHeader header{
        .flags = (manifest.is_full ? kFull : 0) | (manifest.is_skewed ? kSkewed : 0) |
                 (pool.has_archive ? kHasArchive : 0) | (pool.has_mirror ? kHasMirror : 0),
        .body_bytes = body.size(),
        .pool = pool.id,
        .time = manifest.time,
        .previous = manifest.previous,
        .history = manifest.history,
        .segment_bytes = pool.segment_bytes,
        .pool_bytes = pool.pool_bytes,
        .max_pool_bytes = pool.max_pool_bytes,
        .last_stream = pool.last_stream,
        .streams = static_cast<uint32_t>(pool.streams.size()),
        .services = static_cast<uint32_t>(pool.services.size()),
        .regions = static_cast<uint32_t>(pool.regions.size()),
        .pieces = static_cast<uint32_t>(manifest.pieces.size()),
        .body_hash = hash_of(body)};
    header.sum = header.checksum();
    std::ranges::copy(std::as_bytes(std::span(&header, 1)), bytes.begin());
    return bytes;
}

Result<Manifest> decode_manifest(Bytes bytes) {
    return caught([&] { return decode_or_throw(bytes); });
}

}  // namespace cinnabar::backup
