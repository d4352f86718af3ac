#include "crashkit/sim/sectors.hpp"

#include <algorithm>

namespace cinnabar::sim {

namespace {

// Adds the sector whose pending lines are [first, end).
void add_sector(PendingLines::const_iterator first, PendingLines::const_iterator end,
                std::span<const uint64_t> write_starts, SectorView& view) {
    SectorState state;
    // For each write, its stores and the indices of their lines in `state`.
    std::map<ptrdiff_t, std::vector<std::pair<size_t, const Unit*>>> writes;
    for (auto line = first; line != end; ++line) {
        for (const Unit& unit : line->second.units)
            writes[std::ranges::upper_bound(write_starts, unit.sequence) - write_starts.begin()]
                .emplace_back(state.size(), &unit);
        state.emplace_back(line->first, line->second.durable);
    }
    PendingLine& proxy = view.proxies[first->first];
    auto& states = view.sectors[first->first];
    proxy.durable = state.front().second;
    states[proxy.durable] = state;
    for (const auto& [write, stores] : writes) {
        for (const auto& [index, store] : stores) store->apply_to(state[index].second);
        Unit unit = *stores.front().second;
        unit.kind = Unit::Kind::word;
        unit.mask = 0xFF;
        // The proxy has its real content, unless that already stands for another state.
        unit.value = state.front().second;
        while (states.try_emplace(unit.value, state).first->second != state) ++unit.value[0];
        proxy.units.push_back(unit);
    }
}

}  // namespace

SectorView by_sectors(const PendingLines& pending, uint64_t sector_bytes,
                      std::span<const uint64_t> write_starts) {
    const uint64_t lines = sector_bytes / kLineBytes;
    SectorView view;
    for (auto first = pending.begin(); first != pending.end();) {
        const auto end = pending.lower_bound((first->first / lines + 1) * lines);
        add_sector(first, end, write_starts, view);
        first = end;
    }
    return view;
}

}  // namespace cinnabar::sim
