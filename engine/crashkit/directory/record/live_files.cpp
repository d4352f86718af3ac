#include "crashkit/directory/record/live_files.hpp"

#include <unistd.h>

#include <algorithm>
#include <set>

#include "crashkit/trace/failures.hpp"

namespace cinnabar::crash::directory {

namespace {

// An append that a crash interrupts leaves one of at most so many sizes.
constexpr uint64_t kSizesPerAppend = 16;

}  // namespace

void LiveFiles::note_failed_sync(const Sync& sync, FileModel model) {
    const Timeline timeline(recording_, model);
    for (auto& [node, file] : files_) {
        if (node != sync.node && sync.kind != Sync::Kind::everything) continue;
        file.has_failed_sync = true;
        file.failed.add(timeline, recording_.store, node, sync);
        file.failed.take({recording_.store.count_for(file.size)}, false);
    }
}

void LiveFiles::note_sync(const Sync& sync) {
    if (sync.kind != Sync::Kind::everything) return live(sync.node).failed.note_sync();
    for (auto& [node, file] : files_) file.failed.note_sync();
}

SectorRange LiveFiles::synced_by_write(NodeId node, SectorRange range) {
    return live(node).has_failed_sync ? pages_of(recording_.store, range) : range;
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

// After a failed sync, the kernel writes a page again only if it is dirtied again. Then it writes
// all of it, including the sectors whose content stays the same.
void LiveFiles::record_pages_again(NodeId node, size_t first_change, SectorRange written,
                                   bool is_direct) {
    LiveFile& state = live(node);
    if (state.failed.sectors().empty()) return;
    std::set<uint64_t> changed;
    std::vector<SectorRange> dirty{written};
    for (Change& change : std::span(recording_.changes).subspan(first_change)) {
        if (change.kind != Change::Kind::sector) continue;
        change.is_stuck = !is_direct && state.failed.is_stuck(change.position);
        changed.insert(change.position);
        dirty.push_back({change.position, change.position + 1});
    }
    for (const SectorRange& range : dirty)
        for (const auto& [number, failed] :
             state.failed.take(pages_of(recording_.store, range), !is_direct))
            if (!changed.contains(number))
                add_({.node = node, .content = state.sectors[number], .position = number});
}

// The failed pages are dirty now, unless the system cannot tell or has just written them.
void LiveFiles::watch_stores(NodeId node, int file) {
    LiveFile& state = live(node);
    const SectorRange all{0, recording_.store.count_for(state.size)};
    state.sees_all_stores = has_dirty_page(recording_.store, file, all).value_or(false) &&
                            os::File(file, {}).sync().has_value();
}

void LiveFiles::record_stores(NodeId node, int file) {
    const LiveFile& state = live(node);
    const size_t before = recording_.changes.size();
    record_sectors(node, file, state.size, {});
    record_pages_again(node, before, {0, 0});
    if (!state.sees_all_stores) return;
    for (const SectorRange page : state.failed.pages_in(recording_.store, {}))
        if (has_dirty_page(recording_.store, file, page).value_or(false))
            record_pages_again(node, recording_.changes.size(), page);
}

void LiveFiles::evict(NodeId node, const std::string& handle, SectorRange range) {
    const SectorStore& store = recording_.store;
    LiveFile& state = live(node);
    const Unlocked writable(handle, S_IWUSR);
    const os::Descriptor file = os::Descriptor::open(handle, O_WRONLY);
    if (!file.valid()) return;  // Its process has died. The pages may as well stay.
    for (const auto& [number, failed] : state.failed.take(pages_of(store, range), false)) {
        const uint64_t offset = number * store.sector_bytes();
        const std::string_view bytes = store[failed.on_device].substr(0, state.size - offset);
        if (::pwrite(file.get(), bytes.data(), bytes.size(), static_cast<off_t>(offset)) !=
            std::ssize(bytes))
            throw_system_error("cannot write a file of the directory");
        state.sectors[number] = recording_.store.add_prefix(failed.on_device, bytes.size());
        add_({.node = node, .content = state.sectors[number], .position = number});
    }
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
        state.sectors[last] = store.add_prefix(
            content_in(live_sectors(node, {last, last + 1}), last), size % store.sector_bytes());
        state.failed.take({store.count_for(size)}, false);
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
    if (step > recording_.store.sector_bytes()) recording_.meet(Limit::sizes_of_append);
    for (uint64_t size = (from / step + 1) * step; size < to; size += step)
        add_({.kind = Change::Kind::growth, .appends = true, .node = node, .position = size});
    add_({.kind = Change::Kind::growth, .node = node, .position = to});
}

}  // namespace cinnabar::crash::directory
