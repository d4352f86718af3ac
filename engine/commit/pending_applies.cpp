#include "commit/pending_applies.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"
#include "commit/mutant.hpp"

namespace cinnabar::commit {

void PendingApplies::begin(const Reports& reports, const NodeLife& owner, const NodeLife& self) {
    CNB_CHECK(!is_active() && nodes_.empty());
    if (mutant(Mutant::applies_not_awaited)) return;
    for (const Report& report : reports) {
        if (!report.has_lock_free_readers || report.node == owner) continue;
        owner_ = owner;
        if (report.node != self) nodes_.push_back(report.node.node);
    }
}

NodeLife PendingApplies::end() {
    CNB_CHECK(is_active());
    nodes_.clear();
    return std::exchange(owner_, {});
}

bool PendingApplies::awaits(NodeId node) const {
    return std::ranges::find(nodes_, node) != nodes_.end();
}

bool PendingApplies::remove(NodeId node) {
    return nodes_.erase_if([&](NodeId awaited) { return awaited == node; }) > 0;
}

}  // namespace cinnabar::commit
