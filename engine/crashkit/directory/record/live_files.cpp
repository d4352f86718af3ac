#include "crashkit/directory/record/live_files.hpp"

#include <unistd.h>

#include <algorithm>
#include <set>

namespace cinnabar::crash::directory {

namespace {

// An append that a crash interrupts leaves one of at most so many sizes.
constexpr uint64_t kSizesPerAppend = 16;

}  // namespace

void LiveFiles::note_failed_sync(NodeId node) {
    for (auto& [other, file] : files_)
        if (node == 0 || other == node) file.has_failed_sync = true;
}

SectorRange LiveFiles::synced_by_write(NodeId node, SectorRange range) {
    return live(node).has_failed_sync ? pages_of(range) : range;
}

LiveFiles::LiveFile& LiveFiles::live(NodeId node) {
    const auto [at, is_new] = files_.try_emplace(node);
    if (is_new) at->second.size = recording_.nodes[node].size;
    return at->second;
}

Sectors LiveFiles::live_sectors(NodeId node, SectorRange range) {
    const LiveFile& file = live(node);
    Sectors written;
    for (auto at = file.sectors.lower_bound(range.first);
         at != file.sectors.end() && at->first < range.end; ++at)
        written.push_back({at->first, at->second});
    const SectorRange kept{range.first, std::min(range.end, file.kept)};
    return overlaid(sectors_in(recording_.nodes[node].sectors, kept), written);
}

SectorRange LiveFiles::pages_of(SectorRange range) const {
    const uint64_t per_page = recording_.store.count_for(static_cast<uint64_t>(::getpagesize()));
    return {range.first / per_page * per_page,
            std::min(range.end + per_page - 1, UINT64_MAX / 2) / per_page * per_page};
}

// After a failed sync, the kernel writes a page again only if it is dirtied again. Then it writes
// all of it, including the sectors whose content stays the same.
void LiveFiles::record_pages_again(NodeId node, size_t first_change, SectorRange written) {
    const LiveFile& state = live(node);
    if (!state.has_failed_sync) return;
    std::set<uint64_t> changed, again;
    std::vector<SectorRange> dirty{pages_of(written)};
    for (const Change& change : std::span(recording_.changes).subspan(first_change))
        if (change.kind == Change::Kind::sector && changed.insert(change.position).second)
            dirty.push_back(pages_of({change.position, change.position + 1}));
    for (const SectorRange& range : dirty)
        for (auto at = state.sectors.lower_bound(range.first);
             at != state.sectors.end() && at->first < range.end; ++at)
            if (!changed.contains(at->first)) again.insert(at->first);
    for (const uint64_t number : again)
        add_({.node = node, .content = state.sectors.at(number), .position = number});
}

void LiveFiles::read_back(NodeId node, int file, uint64_t size, SectorRange range, bool is_write) {
    SectorStore& store = recording_.store;
    LiveFile& state = live(node);
    record_sectors(node, file, size, range);
    if (size > state.size && is_write) {
        record_growth(node, state.size, size);
    } else if (size != state.size) {
        add_({.kind = Change::Kind::resize, .node = node, .position = size});
        state.sectors.erase(state.sectors.lower_bound(store.count_for(size)), state.sectors.end());
        state.kept = std::min(state.kept, store.count_for(size));
        // The truncation itself zeroes the rest of its last sector.
        const uint64_t last = size / store.sector_bytes();
        std::string bytes(store[content_in(live_sectors(node, {last, last + 1}), last)].substr(
            0, size % store.sector_bytes()));
        bytes.resize(store.sector_bytes());
        state.sectors[last] = store.add(bytes);
    }
    state.size = size;
}

void LiveFiles::record_sectors(NodeId node, int file, uint64_t size, SectorRange range) {
    SectorStore& store = recording_.store;
    LiveFile& state = live(node);
    const Sectors before = live_sectors(node, range);
    store.compare(file, size, range, before, [&](uint64_t number, std::string_view bytes) {
        const bool appends = size > state.size && (number + 1) * store.sector_bytes() > state.size;
        const bool allocates = appends || content_in(before, number) == 0;
        const ContentId content = state.sectors[number] = store.add(bytes);
        add_({Change::Kind::sector, appends, allocates, 0, node, content, number});
    });
}

// The intermediate sizes are sector boundaries, spaced by a power of two so that they include page
// boundaries.
void LiveFiles::record_growth(NodeId node, uint64_t from, uint64_t to) {
    uint64_t step = recording_.store.sector_bytes();
    while ((to - from) / step >= kSizesPerAppend) step *= 2;
    for (uint64_t size = (from / step + 1) * step; size < to; size += step)
        add_({.kind = Change::Kind::growth, .appends = true, .node = node, .position = size});
    add_({.kind = Change::Kind::growth, .node = node, .position = to});
}

}  // namespace cinnabar::crash::directory
