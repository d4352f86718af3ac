#include "medium/page_cache.hpp"

#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <functional>
#include <utility>

#include "base/system_page.hpp"
#include "format/layout.hpp"
#include "os/extents.hpp"
#include "os/file_system.hpp"
#include "os/stale_blocks.hpp"

namespace cinnabar::medium {

namespace {

// One POSIX_FADV_WILLNEED reads no more than the device's largest request or readahead window.
constexpr uint64_t kUnitBytes = uint64_t{128} << 10;

// No folio crosses a multiple of 2 MiB.
constexpr uint64_t kUnitsPerFolioMax = (uint64_t{2} << 20) / kUnitBytes;

// A unit that was prepared this recently is assumed to be still in the cache.
constexpr std::chrono::seconds kFreshFor{10};

// Pages are unmapped only for a writer that will be back long before they cease to be fresh. Then
// they would be dropped and read again.
constexpr std::chrono::seconds kBusyWithin{1};

// Returns whether the range has blocks that are reserved and were never written.
bool dirty_unwritten_blocks(const os::File& file, std::byte* base, uint64_t offset,
                            uint64_t length) {
    bool any = false;
    for (const os::Extent& extent :
         os::extents_of(file, {offset, length}).value_or(std::vector<os::Extent>())) {
        if (!extent.is_unwritten) continue;
        const uint64_t begin = whole_pages_of(extent.begin);
        os::make_writable(base + begin, extent.end - begin);
        any = true;
    }
    return any;
}

bool has_own_blocks(const os::File& file) {
    return !os::file_system_of(file.descriptor()).copies_on_write &&
           std::ranges::none_of(
               os::extents_of(file, {0, file.size()}).value_or(std::vector<os::Extent>()),
               &os::Extent::is_shared);
}

}  // namespace

Result<void> write_reserved_blocks(const os::File& file, std::byte* base, uint64_t offset,
                                   uint64_t length) {
    if (!dirty_unwritten_blocks(file, base, offset, length)) return {};
    os::unmap_pages(base + offset, length);
    return file.sync().map([&] { file.syncs()->drop_cache({offset, length}); });
}

bool PageCache::Unit::is_fresh() const {
    return pages >= Pages::requested && Clock::now() - since < kFreshFor;
}

PageCache::PageCache(os::File file, std::span<std::byte> mapping, uint64_t segment_bytes)
    : first_mapping_(mapping),
      file_(std::move(file)),
      syncs_(file_.syncs()),
      overwrites_in_place_(has_own_blocks(file_)),
      segment_bytes_(segment_bytes),
      // On XFS, a direct write could share a folio with a segment that is in use.
      may_expose_stale_blocks_(os::may_expose_stale_blocks(file_, os::Overlay::ignored)) {
    grow(mapping);
}

void PageCache::grow(std::span<std::byte> mapping) {
    const std::lock_guard lock(mutex_);
    const std::lock_guard no_look_ups(mappings_mutex_);
    std::erase_if(mappings_, [&](const auto& known) { return known.data() == mapping.data(); });
    mappings_.insert(mappings_.begin(), mapping);
    if (!units_.empty()) units_.back() = {};  // It may have become longer.
    units_.resize((mapping.size() + kUnitBytes - 1) / kUnitBytes);
}

const std::span<std::byte>* PageCache::mapping_of(const std::byte* at) const {
    const auto found = std::ranges::find_if(mappings_, [at](const auto& mapping) {
        return std::less_equal<>()(mapping.data(), at) &&
               std::less<>()(at, mapping.data() + mapping.size());
    });
    return found == mappings_.end() ? nullptr : &*found;
}

std::optional<uint64_t> PageCache::offset_of(const std::byte* at) const {
    const uint64_t offset =
        reinterpret_cast<uintptr_t>(at) - reinterpret_cast<uintptr_t>(first_mapping_.data());
    if (offset < first_mapping_.size()) return offset;
    const std::lock_guard lock(mappings_mutex_);
    const auto* const mapping = mapping_of(at);
    return mapping == nullptr ? std::nullopt : std::optional<uint64_t>(at - mapping->data());
}

void PageCache::prepare(const std::byte* from, size_t length, Writes writes) {
    const std::lock_guard lock(mutex_);
    const auto* const mapping = mapping_of(from);
    if (mapping == nullptr) return;
    // Dirty folios cannot be dropped, and a file that was just copied has many.
    if (!std::exchange(synced_, true)) (void)syncs_->sync();
    const auto begin = static_cast<uint64_t>(from - mapping->data());
    const auto needs_read = [&](uint64_t unit) {
        return writes != Writes::whole_pages || !try_clear(unit);
    };
    const Clock::time_point now = Clock::now();
    const bool unmaps = writes == Writes::partial_pages_by_calls && segment_bytes_ >= kUnitBytes &&
                        now - std::exchange(last_prepared_for_calls_, now) < kBusyWithin;
    uint64_t index = begin / kUnitBytes;
    if (index > 0 && units_[index - 1].pages == Unit::Pages::unmapped_at_tail &&
        units_[index - 1].is_fresh())
        map(index - 1, *mapping);
    for (; index * kUnitBytes < begin + length; ++index) {
        if (!needs_read(index)) continue;
        request(index);
        Unit& unit = units_[index];
        if (!unmaps || !unit.has_written_blocks) map(index, *mapping);
        if (!unmaps) continue;
        if (unit.pages != Unit::Pages::unmapped_at_tail) unmap(index * kUnitBytes, kUnitBytes);
        unit.pages = Unit::Pages::unmapped_at_tail;
        unit.since = now;
    }
    if (index < units_.size() && needs_read(index)) request(index);
}

// Also writes the unit's reserved blocks. The unit is fresh, so no fault reads ahead.
void PageCache::map(uint64_t unit, std::span<std::byte> mapping) {
    if (std::exchange(units_[unit].pages, Unit::Pages::mapped) == Unit::Pages::mapped) return;
    const uint64_t offset = unit * kUnitBytes;
    const uint64_t bytes = std::min(kUnitBytes, mapping.size() - offset);
    os::find_unreadable(mapping.data() + offset, bytes);
    // The unit may contain the headers of another segment.
    if (may_expose_stale_blocks_ && segment_bytes_ < kUnitBytes) return;
    // This advice starts the write-back and leaves mapped pages in the cache. Unlike
    // sync_file_range, it passes through overlayfs.
    if (!std::exchange(units_[unit].has_written_blocks, true) &&
        dirty_unwritten_blocks(file_, mapping.data(), offset, bytes))
        syncs_->drop_cache({offset, bytes});
}

// The kernel drops only folios that lie wholly within the range that it is given, so the range
// takes in the neighbours that may share one. It does not drop mapped pages. Those that this class
// has mapped stay so, and a segment that is reused is not read from the disk again.
void PageCache::drop_large_folios(uint64_t unit) {
    const auto may_share = [&](uint64_t other) {
        return other < units_.size() && other / kUnitsPerFolioMax == unit / kUnitsPerFolioMax &&
               !units_[other].is_fresh();
    };
    for (const std::span<std::byte> mapping : mappings_) os::unlock_if_locked(mapping);
    uint64_t first = unit, end = unit + 1;
    while (may_share(first - 1)) --first;
    while (may_share(end)) ++end;
    for (uint64_t other = first; other < end; ++other)
        if (units_[other].pages != Unit::Pages::mapped) unmap(other * kUnitBytes, kUnitBytes);
    syncs_->drop_cache({first * kUnitBytes, (end - first) * kUnitBytes});
}

// Prepares for writes of whole pages, once for all units that may share a folio. Returns false if
// there are reserved blocks to write. Reading those does not involve the device.
bool PageCache::try_clear(uint64_t unit) {
    if (!units_[unit].is_cleared && !units_[unit].is_fresh()) {
        drop_large_folios(unit);
        const uint64_t first = unit / kUnitsPerFolioMax * kUnitsPerFolioMax;
        const uint64_t count = std::min(kUnitsPerFolioMax, units_.size() - first);
        const bool is_written =
            std::ranges::none_of(os::extents_of(file_, {first * kUnitBytes, count * kUnitBytes})
                                     .value_or(std::vector<os::Extent>()),
                                 &os::Extent::is_unwritten);
        for (Unit& other : std::span(units_).subspan(first, count)) {
            other.is_cleared = true;
            other.has_written_blocks |= is_written;
            other.large_bytes = 0;
        }
    }
    return units_[unit].has_written_blocks;
}

void PageCache::request(uint64_t unit) {
    if (units_[unit].is_fresh()) return;
    drop_large_folios(unit);
    // Unlike a read or a fault, this advice allocates the smallest folios.
    read_ahead(unit * kUnitBytes, kUnitBytes);
    units_[unit].pages = Unit::Pages::requested;
    units_[unit].large_bytes = 0;
    units_[unit].since = Clock::now();
}

Result<void> PageCache::prepare_catalogue(Bytes catalogue) {
    prepare(catalogue.data(), catalogue.size(), Writes::partial_pages);
    if (!os::find_unreadable(catalogue.data(), catalogue.size()).empty())
        return os::failed_to("read the catalogue of", file_.path(), EIO);
    locked_catalogue_.emplace(file_,
                              ByteRange{offset_of(catalogue.data()).value(), catalogue.size()});
    if (!may_expose_stale_blocks_) return {};
    return os::open_for_direct_writes(file_).map(
        [this](os::File direct) { direct_ = std::move(direct); });
}

void PageCache::release_catalogue() {
    locked_catalogue_.reset();
    direct_ = {};
}

// A segment that is smaller than a page shares it with one that may be in use.
Result<void> PageCache::prepare_headers(const std::byte* segment) const {
    const uint64_t offset = offset_of(segment).value();
    if (segment_bytes_ >= system_page_bytes())
        if (auto done =
                os::write_reserved_blocks_directly(file_, direct_, {offset, format::kPageBytes});
            !done)
            return done;
    read_ahead(offset, 1);
    return {};
}

// Only pages that the write covers whole are dropped, so it need not read any.
void PageCache::make_way(const std::byte* from, size_t length) {
    const std::unique_lock lock(mutex_, std::try_to_lock);
    if (!lock) return;
    const auto* const mapping = mapping_of(from);
    if (mapping == nullptr) return;
    const auto begin = static_cast<uint64_t>(from - mapping->data());
    const uint64_t end = begin + length;
    const std::span touched(units_.begin() + static_cast<ptrdiff_t>(begin / kUnitBytes),
                            (end - 1) / kUnitBytes - begin / kUnitBytes + 1);
    for (Unit& unit : touched) unit.is_cleared = false;
    const uint64_t last_unit = (end - 1) / kUnitBytes * kUnitBytes;
    const auto covered_in = [&](const Unit& unit) {
        return &unit == &touched.back() ? end - last_unit : kUnitBytes;
    };
    const auto has_way = [&](const Unit& unit) { return unit.large_bytes >= covered_in(unit); };
    if (std::ranges::all_of(touched, has_way) || std::ranges::any_of(touched, &Unit::is_fresh))
        return;
    const uint64_t first = whole_pages_of(begin + system_page_bytes() - 1);
    const uint64_t last = whole_pages_of(end);
    if (first >= last) return;
    unmap(first, last - first);
    syncs_->drop_cache({first, last - first});
    for (Unit& unit : touched) {
        unit.pages = Unit::Pages::unknown;
        unit.large_bytes = std::max(unit.large_bytes, static_cast<uint32_t>(covered_in(unit)));
    }
}

// A force waits for what the device has been given before, so the steps are small.
void PageCache::write_back(const std::byte* from, size_t length) const {
    constexpr uint64_t kStepBytes = uint64_t{256} << 10;
    const uint64_t offset = offset_of(from).value();
    for (uint64_t at = 0; at < length; at += kStepBytes)
        if (!syncs_->write_back({offset + at, std::min(kStepBytes, length - at)})) return;
}

void PageCache::unmap(uint64_t offset, uint64_t length) const {
    const os::WritablePages::Exclusion no_stores(syncs_->writable_pages(), {offset, length});
    for (const std::span<std::byte> mapping : mappings_)
        if (offset < mapping.size())
            os::unmap_pages(mapping.data() + offset, std::min(length, mapping.size() - offset));
}

void PageCache::read_ahead(uint64_t offset, uint64_t length) const {
    ::posix_fadvise(file_.descriptor(), static_cast<off_t>(offset), static_cast<off_t>(length),
                    POSIX_FADV_WILLNEED);
}

}  // namespace cinnabar::medium
