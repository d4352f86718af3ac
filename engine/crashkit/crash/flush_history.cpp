#include "crashkit/crash/flush_history.hpp"

#include <algorithm>

namespace cinnabar::crash {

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
                                          const sim::PendingLines& pending,
                                          const explain::Names& name) const {
    const auto &lost = finding.lost_store, &survivor = finding.surviving_store;
    if (!finding.fix || !lost || lost->where.starts_with("before ")) return "";
    const uint64_t deadline = survivor ? survivor->sequence : UINT64_MAX;
    if (deadline < lost->sequence) return "";
    const std::vector<sim::Unit>& units = pending.at(lost->line).units;
    const auto unit = std::ranges::find(units, lost->sequence, &sim::Unit::sequence);
    if (unit != units.end() && unit->kind == sim::Unit::Kind::non_temporal)
        return "a fence is missing after the " + lost->where;
    if (const auto flushes = by_line_.find(lost->line); flushes != by_line_.end())
        for (const Flush& flush : flushes->second) {
            if (flush.sequence <= lost->sequence || deadline < flush.sequence) continue;
            if (!survivor && lost->sequence < acknowledged_stores_ &&
                flush.acknowledgements == acknowledgements_)
                return "the acknowledgement comes before the " + name(flush.place);
            return "a fence is missing after the " + name(flush.place);
        }
    return "a flush is missing after the " + lost->where;
}

}  // namespace cinnabar::crash
