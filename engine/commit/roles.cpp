#include "commit/roles.hpp"

#include "base/check.hpp"
#include "commit/mutant.hpp"

namespace cinnabar::commit {

Roles::Roles(const Options& node)
    : coordinator_(node.can_coordinate ? node.self : NodeLife{}),
      confirmed_(node.can_coordinate),
      owner_(node.self),
      owned_here_(true) {}

Roles::Roles(const NodeLife& owner, const NodeLife& coordinator)
    : coordinator_(coordinator), owner_(owner) {}

bool Roles::adopt_coordinator(const NodeLife& named) {
    if (!coordinator_) coordinator_ = named;
    return coordinator_ == named;
}

// Other callees learn the nominee's name only after it has replied. Before the call reaches it, it
// would answer an inquiry with a presumed abort, and could then go on to commit.
NodeLife Roles::coordinator_for_call(const NodeLife& callee, bool is_eligible) {
    if (owned_here_ && is_eligible) adopt_coordinator(callee);
    const bool is_named = confirmed_ || callee == coordinator_ || mutant(Mutant::named_early);
    return is_named ? coordinator_ : NodeLife{};
}

HandedOver Roles::hand_over(const NodeLife& to, const Step& step) {
    CNB_CHECK(owned_here_ && !committing_);
    CNB_CHECK(has_confirmed_coordinator());
    CNB_CHECK(to != step.node.self);
    owned_here_ = false;
    owner_ = to;
    former_owners_.push_back(step.node.self);
    return {step.tid, coordinator_, owner_, former_owners_};
}

bool Roles::on_hand_over(const HandedOver& message, const NodeLife& self) {
    if (message.former_owners.size() <= former_owners_.size()) return false;
    owner_ = message.owner;
    former_owners_ = message.former_owners;
    if (owner_ == self) {
        coordinator_ = message.coordinator;  // No call may have named it here yet.
        confirmed_ = owned_here_ = true;
    }
    return true;
}

}  // namespace cinnabar::commit
