#include "pool/pmemobj/metadata.hpp"

#include "medium/persist.hpp"
#include "os/dax.hpp"
#include "os/mapping.hpp"
#include "pool/pmemobj/checksum.hpp"
#include "pool/pmemobj/layout.hpp"
#include "pool/pmemobj/root.hpp"

namespace cinnabar::pool {

namespace {

constexpr uint64_t kRunIdOffset = kDescriptorOffset + offsetof(PmemobjDescriptor, run_id);
// It is in padding of libpmemobj's, and shares a page with the run id.
constexpr uint64_t kCleanMarkOffset = kLanesOffset - sizeof(uint64_t);

// libpmemobj has checksums for these ranges, and never changes them.
constexpr ByteRange kSummedRanges[] = {
    {0, 2048}, {4088, 8}, {kDescriptorOffset, 2048}, {kHeapOffset, kHeapHeaderBytes}};

// Returns the first part that differs from the tested layout, or null. The probe has checked the
// format's number and the lanes.
const char* untested_part(const os::File& file) {
    const auto header = file.read_value<PmemobjHeader>(0);
    if (!header || (header->features[1] & ~kHasShutdownState) != kSumsTwoKilobytes ||
        header->features[2] != 0)
        return "set of features";
    const auto descriptor = file.read_value<PmemobjDescriptor>(kDescriptorOffset);
    if (!descriptor || descriptor->heap_offset != kHeapOffset) return "heap offset";
    return file.read_value<HeapHeader>(kHeapOffset) == HeapHeader() ? nullptr : "heap header";
}

// The file may be a DAX device.
template <class T>
Result<void> write_in_header(const os::File& file, uint64_t offset, const T& value) {
    if (!os::dax_device_of(file.status())) return file.write_durably(offset, value);
    return write_metadata(file, offset, std::as_bytes(std::span(&value, 1)));
}

Result<void> write_clean_mark(const os::File& file, uint64_t mark) {
    if (!os::is_allowed_size(kLanesOffset)) return {};
    return file.write_through(kCleanMarkOffset, std::as_bytes(std::span(&mark, 1)));
}

// The new block begins where the chain of blocks ends, which may be before the end of the zone.
Result<void> extend_zone(const os::File& file, uint64_t offset, uint32_t chunks) {
    const auto zone = file.read_value<ZoneHeader>(offset);
    if (!zone) return os::failed_to("read", file.path(), EIO);
    if (zone->magic == 0) return {};
    const auto place_of = [&](uint32_t chunk) {
        return offset + sizeof(ZoneHeader) + chunk * sizeof(ChunkHeader);
    };
    uint32_t end = 0;
    while (end < zone->chunks) {
        const auto block = file.read_value<ChunkHeader>(place_of(end));
        if (!block) return os::failed_to("read", file.path(), EIO);
        if (block->chunks == 0) break;
        end += block->chunks;
    }
    if (end >= chunks) return {};
    return file.write_durably(place_of(end), ChunkHeader{kUsedChunk, 0, chunks - end})
        .and_then(
            [&] { return file.write_durably(offset + offsetof(ZoneHeader, chunks), chunks); });
}

}  // namespace

Result<void> write_metadata(const os::File& file, uint64_t offset, Bytes bytes) {
    if (!os::dax_device_of(file.status())) return file.write_through(offset, bytes);
    return os::Mapping::map(file, os::Mapping::Access::write_dax, offset + bytes.size())
        .map([&](const auto& mapping) {
            medium::copy_and_persist(mapping->base() + offset, bytes);
        });
}

// libpmemobj raises the run id by two.
bool has_valid_checksums(const os::File& file) {
    const auto verifies = [&](uint64_t offset, uint64_t length) {
        std::vector<std::byte> block(length);
        return file.read(offset, block) == length && has_valid_checksum(block, kSummedBytes);
    };
    return verifies(0, kDescriptorOffset) && verifies(kDescriptorOffset, kSummedBytes) &&
           verifies(kHeapOffset, kHeapHeaderBytes) &&
           file.read_value<uint64_t>(kRunIdOffset).value_or(1) % 2 == 0;
}

Result<void> check_tested_layout(const os::File& file) {
    const char* const part = untested_part(file);
    if (part == nullptr) return {};
    std::array<std::byte, kLanesOffset> bytes = {};
    for (const uint64_t offset : {uint64_t{0}, kHeapOffset})
        if (auto read = file.read(offset, bytes); !read) return fail(std::move(read.error()));
    return fail(Errc::unsupported_version,
                std::string("libpmemobj's ") + part + " in " + quoted(file.path()) +
                    " is corrupt, or is not the one that this library was tested with, so the pool "
                    "cannot be grown, mirrored or repaired in place; cinnabar salvage copies its "
                    "records to a new pool of any size");
}

uint64_t stated_catalogue_offset(const os::File& file) {
    const auto descriptor = file.read_value<PmemobjDescriptor>(kDescriptorOffset);
    const auto object = file.read_value<ObjectId>(descriptor ? descriptor->root_offset : 0);
    return object ? (object->offset + format::kPageBytes - 1) & ~(format::kPageBytes - 1) : 0;
}

format::PoolId own_pmemobj_id(const os::File& file) {
    return file.read_value<format::PoolId>(offsetof(PmemobjHeader, part_ids))
        .value_or(format::PoolId{});
}

const uint64_t& run_id_in(const std::byte* mapping) {
    return reinterpret_cast<const PmemobjDescriptor*>(mapping + kDescriptorOffset)->run_id;
}

uint64_t run_id_offset() {
    return kRunIdOffset;
}

std::optional<RunIdentity> run_identity_of(const os::File& file) {
    auto head = file.read_value<RunIdentity>(0);
    // Growth changes the heap's size.
    if (head) std::fill_n(&(*head)[kHeapBytesOffset], sizeof(uint64_t), std::byte{0});
    return head;
}

ByteRange heap_size_range() {
    return {kHeapBytesOffset, sizeof(uint64_t)};
}

std::optional<ByteRange> first_difference(const os::File& sound, const os::File& other) {
    const auto differs = [&](ByteRange range) {
        std::vector<std::byte> wanted(range.length_bytes), present(range.length_bytes);
        return sound.read(range.offset_bytes, wanted) == wanted.size() &&
               (other.read(range.offset_bytes, present) != present.size() || present != wanted);
    };
    for (const ByteRange& range : kSummedRanges)
        if (differs(range)) return range;
    return differs(heap_size_range()) ? std::optional(heap_size_range()) : std::nullopt;
}

Result<bool> has_layout_name(const os::File& file) {
    std::array<char, sizeof kLayoutName> name = {};
    return file.read(kDescriptorOffset, std::as_writable_bytes(std::span(name))).map([&](size_t) {
        return name == std::to_array(kLayoutName);
    });
}

bool has_clean_mark(const os::File& file) {
    const uint64_t mark = file.read_value<uint64_t>(kCleanMarkOffset).value_or(0);
    return mark != 0 && file.read_value<uint64_t>(kRunIdOffset) == mark &&
           has_layout_name(file).value_or(false);
}

Result<void> set_clean_mark(const os::File& file) {
    return write_clean_mark(file, file.read_value<uint64_t>(kRunIdOffset).value_or(0));
}

Result<void> clear_clean_mark(const os::File& file) {
    return write_clean_mark(file, 0);
}

bool was_left_open(const std::filesystem::path& path) {
    return os::is_file_or_dax_device(os::status_of(path)) &&
           os::File::open_quietly(path).read_value<uint8_t>(kOpenFlagOffset).value_or(1) != 0;
}

// The shutdown state has a checksum of its own. libpmemobj starts anew when that does not verify.
Result<void> clear_open_flag(const os::File& file) {
    if (auto known = check_tested_layout(file); !known) return known;
    return write_in_header(file, kOpenFlagOffset, uint8_t{0});
}

// The header's checksum is in another sector, so a crash could come between two writes. It is a
// Fletcher sum of 32-bit words, which stays the same if three adjacent words change by d, -2d and
// d.
Result<void> change_pmemobj_id(const os::File& file) {
    if (auto known = check_tested_layout(file); !known) return known;
    constexpr uint64_t kOffset = offsetof(PmemobjHeader, poolset_id);
    auto words = file.read_value<std::array<uint32_t, 3>>(kOffset);
    if (!words) return os::failed_to("read", file.path(), EIO);
    uint32_t change = 0;
    if (auto done = os::fill_randomly(std::as_writable_bytes(std::span(&change, 1))); !done)
        return done;
    change |= 1U;
    return write_in_header(
        file, kOffset,
        std::array{(*words)[0] + change, (*words)[1] - 2 * change, (*words)[2] + change});
}

std::vector<ByteRange> data_of_zones(uint64_t file_bytes) {
    std::vector<ByteRange> ranges;
    for (uint64_t zone = kFirstZoneOffset; zone + kZoneHeadersBytes < file_bytes;
         zone += kZoneBytes)
        ranges.push_back({zone + kZoneHeadersBytes,
                          std::min(file_bytes - zone, kZoneBytes) - kZoneHeadersBytes});
    return ranges;
}

uint64_t without_empty_zone(uint64_t file_bytes) {
    const uint64_t in_zone = (file_bytes - kFirstZoneOffset) % kZoneBytes;
    return in_zone < kZoneHeadersBytes + kChunkBytes ? file_bytes - in_zone : file_bytes;
}

// After a crash before the zone's header is written, libpmemobj adds the chunks itself, as free
// ones. That is harmless, because nothing is ever allocated in a pool after its creation.
Result<void> extend_heap(const os::File& file, uint64_t file_bytes) {
    Result<void> done;
    if (file.read_value<uint64_t>(kHeapBytesOffset) != file_bytes - kHeapOffset)
        done = file.write_durably(kHeapBytesOffset, file_bytes - kHeapOffset);
    for (uint64_t at = kFirstZoneOffset; done && at + kZoneHeadersBytes < file_bytes;
         at += kZoneBytes)
        done = extend_zone(file, at, chunks_in(file_bytes - at));
    return done;
}

}  // namespace cinnabar::pool
