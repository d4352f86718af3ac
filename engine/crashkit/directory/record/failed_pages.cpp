#include "crashkit/directory/record/failed_pages.hpp"

#include <unistd.h>

#include <algorithm>
#include <array>
#include <set>

namespace cinnabar::crash::directory {

namespace {

// A file's durable sectors, as far as no truncation has removed them.
std::map<uint64_t, ContentId> sectors_on_device(const Timeline& timeline, SectorStore& store,
                                                NodeId node) {
    const Recording& recording = timeline.recording();
    std::map<uint64_t, ContentId> sectors;
    for (const Sector& sector : recording.nodes[node].sectors)
        sectors.emplace_hint(sectors.end(), sector.number, sector.content);
    for (size_t index = 0; index < recording.changes.size(); ++index) {
        const Change& change = recording.changes[index];
        if (change.node != node) continue;
        if (change.kind == Change::Kind::sector && timeline.durable_at(index) != kNever)
            sectors[change.position] = change.content;
        if (change.kind != Change::Kind::resize) continue;
        sectors.erase(sectors.lower_bound(store.count_for(change.position)), sectors.end());
        if (const auto cut = sectors.find(change.position / store.sector_bytes());
            cut != sectors.end())
            cut->second = store.add_prefix(cut->second, change.position % store.sector_bytes());
    }
    return sectors;
}

}  // namespace

SectorRange pages_of(const SectorStore& store, SectorRange range) {
    const uint64_t per_page = store.count_for(static_cast<uint64_t>(::getpagesize()));
    return {range.first / per_page * per_page,
            (std::min(range.end, UINT64_MAX / 2) + per_page - 1) / per_page * per_page};
}

// Debian 12's headers lack cachestat(2). All architectures agree on its number.
std::optional<bool> has_dirty_page(const SectorStore& store, int file, SectorRange range) {
    constexpr long kCachestat = 451;
    const std::array bytes{range.first * store.sector_bytes(),
                           (range.end - range.first) * store.sector_bytes()};
    std::array<uint64_t, 5> counts = {};  // cached, dirty, in write-back, and two of evictions
    if (::syscall(kCachestat, file, bytes.data(), counts.data(), 0) != 0) return std::nullopt;
    return counts[1] + counts[2] > 0;
}

void FailedPages::add(const Timeline& timeline, SectorStore& store, NodeId node, const Sync& sync) {
    std::set<uint64_t> lost;
    for (size_t index = 0; index < sync.covers; ++index)
        if (const Change& change = timeline.recording().changes[index];
            change.node == node && change.kind == Change::Kind::sector &&
            sync.range.contains(change.position) && timeline.durable_at(index) == kNever)
            lost.insert(change.position);
    if (lost.empty()) return;
    const auto device = sectors_on_device(timeline, store, node);
    for (const uint64_t sector : lost) {
        if (sectors_.contains(sector)) continue;
        const SectorRange page = pages_of(store, {sector, sector + 1});
        if (device.lower_bound(page.first) == device.lower_bound(page.end) &&
            is_only_allocated(page)) {
            for (uint64_t one = page.first; one < page.end; ++one) sectors_[one] = {0, true};
        } else {
            sectors_[sector] = {device.contains(sector) ? device.at(sector) : 0, false};
        }
    }
}

bool FailedPages::is_only_allocated(SectorRange page) const {
    const auto overlaps = [&](SectorRange range) {
        return range.first < page.end && page.first < range.end;
    };
    return std::ranges::any_of(allocated_, overlaps) &&
           std::ranges::none_of(std::span(written_).first(synced_writes_), overlaps);
}

FailedPages::BySector FailedPages::take(SectorRange range, bool stay_cached) {
    BySector taken;
    for (auto at = sectors_.lower_bound(range.first);
         at != sectors_.end() && at->first < range.end;) {
        const auto one = at++;
        if (!stay_cached || !one->second.is_stuck) taken.insert(sectors_.extract(one));
    }
    return taken;
}

std::vector<SectorRange> FailedPages::pages_in(const SectorStore& store, SectorRange range) const {
    std::vector<SectorRange> pages;
    for (auto at = sectors_.lower_bound(range.first); at != sectors_.end() && at->first < range.end;
         at = sectors_.lower_bound(pages.back().end))
        pages.push_back(pages_of(store, {at->first, at->first + 1}));
    return pages;
}

bool FailedPages::is_stuck(uint64_t sector) const {
    const auto found = sectors_.find(sector);
    return found != sectors_.end() && found->second.is_stuck;
}

}  // namespace cinnabar::crash::directory
