// The manifest of a restore point, and its bytes. FORMAT.md, section 17, specifies them.
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "cinnabar/result.hpp"
#include "format/layout.hpp"
#include "format/verdict.hpp"

namespace cinnabar::backup {

using Time = uint64_t;  // Microseconds since 1970.
inline constexpr Time kSecond = 1'000'000;
inline constexpr Time kTimeMax = 253'402'300'799'999'999;  // The end of the year 9999.

inline constexpr uint64_t kRegionPieceBytes = uint64_t{1} << 20;

// The name of a file of pieces: when its backup began, and a number within that backup.
struct DataFile {
    Time time = 0;
    uint64_t number = 0;

    friend bool operator==(const DataFile&, const DataFile&) = default;
    friend bool operator<(const DataFile& one, const DataFile& other) {
        return std::pair(one.time, one.number) < std::pair(other.time, other.number);
    }
};

// Whole frames of one segment as they are in the pool, or a part of a region's file.
struct Piece {
    static constexpr uint32_t kOfRegion = 1;
    static constexpr uint32_t kHasRecords = 2;  // A truncation below it would change it.

    uint32_t source = 0;  // The stream's number, or the region's index.
    uint32_t flags = 0;
    uint64_t begin = 0;  // These are LSNs, or offsets in the region's file.
    uint64_t end = 0;
    uint64_t generation = 0;
    uint32_t segment = 0;
    uint32_t bytes = 0;  // The rest, up to `end`, is the body of a pad.
    uint64_t hash = 0;
    DataFile file = {};
    uint32_t offset = 0;
    uint32_t compressed_bytes = 0;

    bool is_of_region() const { return (flags & kOfRegion) != 0; }
    bool has_records() const { return (flags & kHasRecords) != 0; }
    friend bool operator==(const Piece&, const Piece&) = default;
};
static_assert(sizeof(Piece) == 72);

struct StreamEntry {
    format::StreamRow entry;
    uint64_t row = 0;
    uint64_t mark = 0;
    uint64_t end = 0;

    uint32_t number() const { return entry.stream; }
    friend bool operator==(const StreamEntry&, const StreamEntry&) = default;
};
static_assert(sizeof(StreamEntry) == 152);

// Where a service keeps data that is not in the log.
enum class Outside : uint32_t { nowhere, regions, folder, postgres, rocksdb };

struct ServiceEntry {
    format::ServiceRow entry;
    uint32_t row = 0;
    Outside outside = Outside::nowhere;
    uint64_t mark = 0;

    friend bool operator==(const ServiceEntry&, const ServiceEntry&) = default;
};
static_assert(sizeof(ServiceEntry) == 144);

struct RegionEntry {
    uint32_t service_row = 0;
    uint64_t bytes = 0;
    std::string path;

    friend bool operator==(const RegionEntry&, const RegionEntry&) = default;
};

// What a restored pool gets, besides the frames.
struct PoolState {
    format::PoolId id = {};
    uint64_t segment_bytes = 0;
    uint64_t pool_bytes = 0;
    uint64_t max_pool_bytes = 0;
    uint64_t last_stream = 0;
    bool has_archive = false;
    bool has_mirror = false;
    std::vector<StreamEntry> streams = {};  // These two are in the order of their rows.
    std::vector<ServiceEntry> services = {};
    std::vector<RegionEntry> regions = {};

    uint64_t span() const { return format::frame_space(segment_bytes); }
    // The base LSN of the stream's first retained segment.
    uint64_t begin_of(const StreamEntry& stream) const;
    const StreamEntry* stream_of(uint32_t number) const;  // Null if there is none.
    friend bool operator==(const PoolState&, const PoolState&) = default;
};

struct Manifest {
    Time time = 0;
    Time previous = 0;  // The folder's newest point before this one, or 0.
    Time history = 0;   // The time of the base.
    // It lists all pieces that the point needs. Otherwise it lists changes to the previous point.
    bool is_full = false;
    bool is_skewed = false;  // The ends of the streams are not of one moment.
    PoolState pool = {};
    std::vector<Piece> pieces = {};  // Those of one source are in order.

    bool is_base() const { return history == time; }
    friend bool operator==(const Manifest&, const Manifest&) = default;
};

// XXH3. A CRC would miss a change of data that ends with its own CRC.
uint64_t hash_of(Bytes bytes);

std::vector<std::byte> encode(const Manifest& manifest);
// Any bytes may be given. The message of an error is the rest of a sentence that begins with the
// file's name. Errors: truncated, corrupt, unsupported_version.
Result<Manifest> decode_manifest(Bytes bytes);

}  // namespace cinnabar::backup
