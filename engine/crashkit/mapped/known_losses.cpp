#include "crashkit/mapped/known_losses.hpp"

namespace cinnabar::crash {

void KnownLosses::add(const explain::Finding& finding) {
    if (finding.lost_store) places_.insert(finding.lost_store->where.text);
}

std::optional<sim::PendingLines> KnownLosses::rest_of(const sim::PendingLines& lines,
                                                      const MappedModel& model) const {
    if (places_.empty()) return std::nullopt;
    sim::PendingLines rest;
    bool has_known = false;
    for (const auto& [line, stores] : lines) {
        size_t durable = stores.units.size();
        while (durable > 0 && !places_.contains(model.text_of(stores.units[durable - 1].site)))
            --durable;
        has_known = has_known || durable > 0;
        if (durable == stores.units.size()) continue;
        sim::PendingLine& later = rest[line];
        later.durable = stores.prefix(durable);
        later.units.assign(stores.units.begin() + static_cast<ptrdiff_t>(durable),
                           stores.units.end());
    }
    return has_known ? std::optional(std::move(rest)) : std::nullopt;
}

}  // namespace cinnabar::crash
