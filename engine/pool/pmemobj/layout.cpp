#include "pool/pmemobj/layout.hpp"

#include <cstring>

#include "format/layout.hpp"

namespace cinnabar::pool {

namespace {

// In an undo log, the old bytes of what a transaction changes. The log is empty where
// kind_and_offset is zero; an entry of an ended transaction may stand there, too.
struct UndoEntry {
    uint64_t kind_and_offset;  // 3 bits and 61
    uint64_t sum;
    uint64_t length;
};
constexpr uint64_t kCopyOfBytes = 6;
constexpr int kKindShift = 61;
// Kinds up to this one change a word, and take 16 bytes. Our redo logs hold no others.
constexpr uint64_t kLastWordKind = 2;
constexpr uint64_t kWordEntryBytes = 16;

constexpr uint64_t kUndoEntryOffset = kLogs[2].offset + sizeof(LogHeader);
static_assert(kUndoEntryOffset + kLogs[2].capacity_bytes == kLaneBytes);
static_assert(kUndoHeadBytes == sizeof(LogHeader) + sizeof(UndoEntry));

// libpmemobj does not see the zones of a WorkingCopy's pool, so these are checked as it would.
constexpr uint32_t kZoneMagic = 0xC3F0A2D2;
constexpr uint16_t kLastChunkType = 5;
constexpr uint16_t kChunkFlags = 0xF;

bool is_sound(const LogHeader& header, const LogPlace& place) {
    const bool emptied = header.capacity_bytes == 0;  // as libpmemobj leaves some of them
    return header.next == 0 && (emptied || header.capacity_bytes == place.capacity_bytes);
}

// Transactions change nothing but the catalogue. Later entries stay unseen: where one starts
// depends on this one's verifying.
bool is_sound(const UndoEntry& entry, uint64_t catalogue_offset) {
    if (entry.kind_and_offset == 0) return true;
    const uint64_t offset = entry.kind_and_offset & ((uint64_t{1} << kKindShift) - 1);
    const uint64_t room = kLogs[2].capacity_bytes - sizeof(UndoEntry);
    return entry.kind_and_offset >> kKindShift == kCopyOfBytes && entry.length <= room &&
           offset >= catalogue_offset &&
           offset + entry.length <= catalogue_offset + sizeof(format::Catalogue);
}

template <class T>
T load(std::span<const std::byte> bytes, uint64_t offset) {
    T value;
    std::memcpy(&value, bytes.data() + offset, sizeof(value));
    return value;
}

// Returns the offset of the first entry on which libpmemobj's walk over a redo log would go wrong.
std::optional<uint64_t> find_damaged_entry(std::span<const std::byte> entries) {
    for (uint64_t at = 0; at < entries.size(); at += kWordEntryBytes) {
        const auto kind_and_offset = load<uint64_t>(entries, at);
        if (kind_and_offset == 0) break;
        if (kind_and_offset >> kKindShift > kLastWordKind) return at;
    }
    return std::nullopt;
}

Result<std::optional<ByteRange>> find_damaged_chunk_in(const ReadAt& read, uint64_t zone_offset,
                                                       uint64_t zone_bytes, bool has_grown) {
    ZoneHeader zone;
    if (auto done = read(zone_offset, &zone, sizeof(zone)); !done) return fail(done.error());
    if (zone.magic == 0) return std::nullopt;
    if (zone.magic != kZoneMagic) return ByteRange{zone_offset, sizeof(zone)};
    if (zone.chunks != chunks_in(zone_bytes) &&
        !(has_grown && zone.chunks - 1U < chunks_in(zone_bytes)))
        return ByteRange{zone_offset, sizeof(zone)};
    for (uint64_t at = 0; at < zone.chunks;) {
        const uint64_t offset = zone_offset + sizeof(zone) + at * sizeof(ChunkHeader);
        ChunkHeader chunk;
        if (auto done = read(offset, &chunk, sizeof(chunk)); !done) return fail(done.error());
        if (chunk.chunks == 0 || chunk.chunks > zone.chunks - at || chunk.type == 0 ||
            chunk.type > kLastChunkType || chunk.flags > kChunkFlags)
            return ByteRange{offset, sizeof(chunk)};
        at += chunk.chunks;
    }
    return std::nullopt;
}

}  // namespace

Result<std::optional<ByteRange>> find_damaged_chunk(const ReadAt& read, uint64_t heap_offset,
                                                    uint64_t heap_bytes, bool has_grown) {
    const uint64_t end = heap_offset + heap_bytes;
    for (uint64_t zone = heap_offset + kHeapHeaderBytes; zone + kZoneHeadersBytes < end;
         zone += kZoneBytes)
        if (auto found = find_damaged_chunk_in(read, zone, end - zone, has_grown); !found || *found)
            return found;
    return std::nullopt;
}

std::optional<ByteRange> find_damaged_log(Bytes lanes, uint64_t file_offset,
                                          uint64_t catalogue_offset) {
    for (uint64_t lane = 0; lane < lanes.size(); lane += kLaneBytes) {
        for (const LogPlace& place : kLogs)
            if (!is_sound(load<LogHeader>(lanes, lane + place.offset), place))
                return ByteRange{file_offset + lane + place.offset, sizeof(LogHeader)};
        for (const LogPlace& redo : std::span(kLogs).first(2)) {
            const uint64_t entries = lane + redo.offset + sizeof(LogHeader);
            if (const auto at = find_damaged_entry(lanes.subspan(entries, redo.capacity_bytes)))
                return ByteRange{file_offset + entries + *at, sizeof(uint64_t)};
        }
        if (!is_sound(load<UndoEntry>(lanes, lane + kUndoEntryOffset), catalogue_offset))
            return ByteRange{file_offset + lane + kUndoEntryOffset, sizeof(UndoEntry)};
    }
    return std::nullopt;
}

}  // namespace cinnabar::pool
