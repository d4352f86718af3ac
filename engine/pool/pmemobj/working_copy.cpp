#include "pool/pmemobj/working_copy.hpp"

#include <cstring>
#include <utility>

#include "base/check.hpp"
#include "base/system_page.hpp"
#include "pool/catalogue/find_catalogue.hpp"
#include "pool/pmemobj/checksum.hpp"
#include "pool/pmemobj/device_checks.hpp"
#include "pool/pmemobj/metadata.hpp"
#include "pool/pmemobj/probe.hpp"

namespace cinnabar::pool {

namespace {

bool has_log_entry(Bytes lane) {
    return std::ranges::any_of(kLogs, [&](const LogPlace& log) {
        uint64_t kind_and_offset = 0;
        std::memcpy(&kind_and_offset, &lane[log.offset + sizeof(LogHeader)],
                    sizeof kind_and_offset);
        return kind_and_offset != 0;
    });
}

// libpmemobj's state of an open pool follows the descriptor in the mapping. These fields are in it.
struct LanesAtRunTime {
    uint32_t count;
    uint32_t next;
    const void* locks;
    const void* lanes;
    uint64_t pool_id;
};

// libpmemobj spreads threads over 1,024 lanes, however few the pool has. Only an environment
// variable of the whole process would change that. Returns false if the count is not found.
bool limit_lanes(const ObjectPool& opened, uint32_t count) {
    auto* const base = reinterpret_cast<std::byte*>(opened.handle());
    const uint64_t pool_id = ::pmemobj_oid(base + kLanesOffset).pool_uuid_lo;
    for (uint64_t at = kDescriptorOffset + sizeof(PmemobjDescriptor);
         at + sizeof(LanesAtRunTime) <= kLanesOffset; at += alignof(LanesAtRunTime)) {
        LanesAtRunTime found = {};
        std::memcpy(&found, base + at, sizeof found);
        if (found.pool_id != pool_id || found.count == 0 || found.count > kLanes) continue;
        found.count = std::min(found.count, count);
        std::memcpy(base + at, &found.count, sizeof found.count);
        return true;
    }
    return false;
}

}  // namespace

std::optional<WorkingCopy> WorkingCopy::make(os::File pool, uint64_t catalogue_offset) {
    const uint64_t bytes = whole_pages_of(
        std::max(kCatalogueEndMax, catalogue_offset + sizeof(format::Catalogue) + kChunkBytes));
    auto copy = os::File::in_memory(bytes);
    if (!copy) return std::nullopt;
    return WorkingCopy(std::move(pool), std::move(*copy), bytes, catalogue_offset);
}

WorkingCopy::WorkingCopy(os::File pool, os::File copy, uint64_t bytes, uint64_t catalogue_offset)
    : pool_(std::move(pool)),
      copy_(std::move(copy)),
      bytes_(bytes),
      catalogue_offset_(catalogue_offset),
      head_(kLanesOffset) {}

Result<void> WorkingCopy::load(uint64_t offset, std::span<std::byte> buffer) const {
    const auto count = pool_.read(offset, buffer);
    if (!count) return fail(count.error());
    if (*count != buffer.size()) return os::failed_to("read", pool_.path(), EIO);
    return store(offset, buffer);
}

Result<void> WorkingCopy::store(uint64_t offset, Bytes bytes) const {
    if (!copy_.write(offset, bytes)) return os::failed_to("open", pool_.path(), ENOMEM);
    return {};
}

Result<void> WorkingCopy::load_lanes() {
    uint64_t count = 1;
    const auto find_last = [&](uint64_t offset, Bytes lanes) {
        for (uint64_t at = 0; at < lanes.size(); at += kLaneBytes)
            if (has_log_entry(lanes.subspan(at)))
                count = (offset + at - kLanesOffset) / kLaneBytes + 1;
    };
    if (auto done = check_lanes(pool_, catalogue_offset_, find_last); !done) return done;
    undo_heads_.resize(count);
    std::array<std::byte, kLaneBytes> bytes = {};
    for (uint64_t lane = 0; lane < count; ++lane) {
        if (auto done = load(kLanesOffset + lane * kLaneBytes, bytes); !done) return done;
        std::memcpy(undo_heads_[lane].data(), &bytes[kUndoLogOffset], kUndoHeadBytes);
    }
    return {};
}

uint64_t WorkingCopy::heap_offset() const {
    uint64_t offset = 0;
    std::memcpy(&offset, &head_[kDescriptorOffset + offsetof(PmemobjDescriptor, heap_offset)],
                sizeof offset);
    return offset;
}

Result<void> WorkingCopy::load() {
    if (auto done = load_lanes().and_then([this] { return load(0, head_); }); !done) return done;
    if (was_left_open_elsewhere(head_)) return fail(unsafe_shutdown_error(pool_.path()));
    uint32_t random = 0;
    if (auto done = os::fill_randomly(std::as_writable_bytes(std::span(&random, 1))); !done)
        return done;
    std::vector<std::byte> head = head_;
    hide_device_checks(head);
    constexpr uint64_t kId = offsetof(PmemobjHeader, poolset_id);
    add_under_checksum(head, kId, random | 1U, kId + sizeof random);
    add_under_checksum(head, kDescriptorOffset + offsetof(PmemobjDescriptor, lanes),
                       static_cast<uint32_t>(undo_heads_.size() - kLanes),
                       kDescriptorOffset + offsetof(PmemobjDescriptor, unused));
    const uint64_t short_heap_bytes = bytes_ - heap_offset();
    std::memcpy(&head[kHeapBytesOffset], &short_heap_bytes, sizeof short_heap_bytes);
    std::vector<std::byte> piece(sizeof(format::Catalogue));
    return store(0, head)
        .and_then([&] { return load(heap_offset(), std::span(piece).first(kHeapHeaderBytes)); })
        .and_then([&] { return load(catalogue_offset_, piece); });
}

// The rows that a rollback has restored are durable before its undo log is emptied.
Result<void> WorkingCopy::write_open(const ObjectPool& opened) {
    if (!limit_lanes(opened, static_cast<uint32_t>(undo_heads_.size())))
        return fail(Errc::unsupported_version,
                    "cannot open " + quoted(pool_.path()) +
                        ": this version of libpmemobj is not supported; use PMDK 1.12 to 2.1");
    std::array<std::byte, kLanesOffset> head = {};
    if (auto count = copy_.read(0, head); !count) return fail(std::move(count.error()));
    for (const ByteRange& own : {ByteRange{0, sizeof(PmemobjHeader)},
                                 {kDescriptorOffset, offsetof(PmemobjDescriptor, root_offset)},
                                 {kHeapBytesOffset, sizeof(uint64_t)}})
        std::memcpy(&head.at(own.offset_bytes), &head_.at(own.offset_bytes), own.length_bytes);
    if (tracks_shutdowns(head_))
        std::ranges::copy(shutdown_state_without_count(true),
                          &head.at(kShutdownStateRange.offset_bytes));
    if (auto done = write_metadata(pool_, 0, head); !done) return done;
    const std::vector<uint64_t> rolled_back = take_changed_lanes(opened);
    if (rolled_back.empty()) return {};
    return write_from_copy({catalogue_offset_, sizeof(format::Catalogue)}).and_then([&] {
        return write_lanes(rolled_back);
    });
}

// The three writes are the undo log with the old bytes, the new bytes, and the emptied undo log.
Result<void> WorkingCopy::change(ObjectPool& opened, uint64_t offset, Bytes value) {
    CNB_CHECK(offset >= catalogue_offset_ &&
              offset + value.size() <= catalogue_offset_ + sizeof(format::Catalogue));
    std::byte* const place = reinterpret_cast<std::byte*>(opened.handle()) + offset;
    if (auto count = pool_.read(offset, {place, value.size()}); !count)
        return fail(std::move(count.error()));
    const auto write_undo_log = [&] {
        const std::vector<uint64_t> changed = take_changed_lanes(opened);
        CNB_CHECK(changed.size() == 1, {"lanes", changed.size()});
        return write_lanes(changed);
    };
    Result<void> done;
    opened.copy_atomically(place, value, [&] { done = write_undo_log(); });
    return done.and_then([&] { return write_metadata(pool_, offset, value); })
        .and_then(write_undo_log);
}

Result<void> WorkingCopy::write_close() const {
    if (!tracks_shutdowns(head_)) return {};
    return write_metadata(pool_, kShutdownStateRange.offset_bytes,
                          shutdown_state_without_count(false));
}

Result<void> WorkingCopy::write_from_copy(ByteRange range) const {
    std::vector<std::byte> bytes(range.length_bytes);
    return copy_.read(range.offset_bytes, bytes).and_then([&](size_t) {
        return write_metadata(pool_, range.offset_bytes, bytes);
    });
}

// Returns their offsets.
std::vector<uint64_t> WorkingCopy::take_changed_lanes(const ObjectPool& opened) {
    std::vector<uint64_t> changed;
    for (uint64_t lane = 0; lane < undo_heads_.size(); ++lane) {
        const uint64_t offset = kLanesOffset + lane * kLaneBytes;
        const auto* const head =
            reinterpret_cast<const std::byte*>(opened.handle()) + offset + kUndoLogOffset;
        if (std::memcmp(undo_heads_[lane].data(), head, kUndoHeadBytes) == 0) continue;
        std::memcpy(undo_heads_[lane].data(), head, kUndoHeadBytes);
        changed.push_back(offset);
    }
    return changed;
}

Result<void> WorkingCopy::write_lanes(const std::vector<uint64_t>& offsets) const {
    for (const uint64_t offset : offsets)
        if (auto done = write_from_copy({offset, kLaneBytes}); !done) return done;
    return {};
}

}  // namespace cinnabar::pool
