#include "pool/pmemobj/working_copy.hpp"

#include <cstring>
#include <utility>

#include "base/check.hpp"
#include "base/system_page.hpp"
#include "pool/catalogue/find_catalogue.hpp"
#include "pool/pmemobj/probe.hpp"

namespace cinnabar::pool {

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
      undo_heads_(kLanes) {}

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

Result<void> WorkingCopy::load() {
    const auto store_lanes = [this](uint64_t offset, Bytes lanes) {
        for (uint64_t at = 0; at < lanes.size(); at += kLaneBytes)
            std::memcpy(undo_heads_[(offset + at - kLanesOffset) / kLaneBytes].data(),
                        &lanes[at + kUndoLogOffset], kUndoHeadBytes);
        return store(offset, lanes);
    };
    if (auto done = check_lanes(pool_, catalogue_offset_, store_lanes); !done) return done;
    static_assert(kLanesOffset <= sizeof(format::Catalogue));
    std::vector<std::byte> piece(sizeof(format::Catalogue));
    if (auto done = load(0, std::span(piece).first(kLanesOffset)); !done) return done;
    std::memcpy(&heap_bytes_, &piece[kHeapBytesOffset], sizeof heap_bytes_);
    uint64_t heap_offset = 0;
    std::memcpy(&heap_offset, &piece[kDescriptorOffset + offsetof(PmemobjDescriptor, heap_offset)],
                sizeof heap_offset);
    const uint64_t short_heap_bytes = bytes_ - heap_offset;
    return load(heap_offset, std::span(piece).first(kHeapHeaderBytes))
        .and_then([&] { return load(catalogue_offset_, piece); })
        .and_then([&] {
            return copy_.write(kHeapBytesOffset, std::as_bytes(std::span(&short_heap_bytes, 1)));
        });
}

// The rows that a rollback has restored are durable before its undo log is emptied.
Result<void> WorkingCopy::write_open(const ObjectPool& opened) {
    std::array<std::byte, kLanesOffset> head = {};
    if (auto count = copy_.read(0, head); !count) return fail(std::move(count.error()));
    std::memcpy(&head[kHeapBytesOffset], &heap_bytes_, sizeof heap_bytes_);
    if (auto done = pool_.write_through(0, head); !done) return done;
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
    return done.and_then([&] { return pool_.write_through(offset, value); })
        .and_then(write_undo_log);
}

Result<void> WorkingCopy::write_close() const {
    return write_from_copy(kShutdownStateRange);
}

Result<void> WorkingCopy::write_from_copy(ByteRange range) const {
    std::vector<std::byte> bytes(range.length_bytes);
    return copy_.read(range.offset_bytes, bytes).and_then([&](size_t) {
        return pool_.write_through(range.offset_bytes, bytes);
    });
}

// Returns their offsets.
std::vector<uint64_t> WorkingCopy::take_changed_lanes(const ObjectPool& opened) {
    std::vector<uint64_t> changed;
    for (uint64_t lane = 0; lane < kLanes; ++lane) {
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
