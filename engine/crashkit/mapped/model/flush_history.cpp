#include "crashkit/mapped/model/flush_history.hpp"

#include <algorithm>
#include <set>

namespace cinnabar::crash {

namespace {

// The number of the last store after `lost` that is durable, or UINT64_MAX if there is none.
uint64_t last_durable_after(uint64_t lost, const sim::CrashMedium& medium) {
    std::set<uint64_t> pending;
    for (const auto& [line, stores] : medium.pending())
        for (const sim::Unit& unit : stores.units) pending.insert(unit.sequence);
    for (uint64_t store = medium.next_sequence() - 1; store > lost; --store)
        if (!pending.contains(store)) return store;
    return UINT64_MAX;
}

}  // namespace

void FlushHistory::add(const sim::PendingLines& pending, uint64_t offset, uint64_t length,
                       uint64_t sequence, Site place) {
    for (auto at = pending.lower_bound(offset / sim::kLineBytes);
         at != pending.end() && at->first * sim::kLineBytes < offset + length; ++at) {
        std::vector<Flush>& flushes = by_line_[at->first];
        const uint64_t oldest = at->second.units.front().sequence;
        std::erase_if(flushes, [&](const Flush& flush) { return flush.sequence <= oldest; });
        flushes.push_back({sequence, place, acknowledgements_});
    }
}

void FlushHistory::note_acknowledgement(uint64_t sequence) {
    ++acknowledgements_;
    acknowledged_stores_ = sequence;
}

std::string FlushHistory::what_is_missing(const explain::Finding& finding,
                                          const sim::CrashMedium& medium,
                                          const explain::Names& name) const {
    const auto &lost = finding.lost_store, &survivor = finding.surviving_store;
    if (!finding.fix || !lost || lost->is_untraced) return "";
    const uint64_t deadline =
        survivor ? survivor->sequence : last_durable_after(lost->sequence, medium);
    if (deadline < lost->sequence) return "";
    const std::vector<sim::Unit>& units = medium.pending().at(lost->line).units;
    const auto unit = std::ranges::find(units, lost->sequence, &sim::Unit::sequence);
    if (unit != units.end() && unit->kind == sim::Unit::Kind::non_temporal)
        return "a fence is missing after the " + lost->where.text;
    if (const auto flushes = by_line_.find(lost->line); flushes != by_line_.end())
        for (const Flush& flush : flushes->second) {
            if (flush.sequence <= lost->sequence || deadline < flush.sequence) continue;
            if (!survivor && lost->sequence < acknowledged_stores_ &&
                flush.acknowledgements == acknowledgements_)
                return "the acknowledgement comes before the " + name(flush.place);
            return "a fence is missing after the " + name(flush.place);
        }
    return "a flush is missing after the " + lost->where.text;
}

}  // namespace cinnabar::crash
