// Which node owns a transaction and which coordinates it, as far as this node knows.
//
// The owner is the only process that may request commit. Ownership moves by hand-over, and the list
// of former owners only grows, so its length orders the hand-over messages. The coordinator is
// named once. Until then the owner's node collects the votes itself.
#pragma once

#include <algorithm>
#include <span>
#include <vector>

#include "base/json.hpp"
#include "commit/protocol.hpp"
#include "commit/step.hpp"

namespace cinnabar::commit {

class Roles {
  public:
    // The transaction begins at this node, which coordinates it if it can.
    explicit Roles(const Options& node);
    // The transaction began elsewhere, or in an earlier incarnation. `coordinator` may be empty.
    Roles(const NodeLife& owner, const NodeLife& coordinator);

    const NodeLife& coordinator() const { return coordinator_; }
    const NodeLife& owner() const { return owner_; }
    std::span<const NodeLife> former_owners() const { return former_owners_; }
    bool is_former_owner(const NodeLife& node) const {
        return std::ranges::find(former_owners_, node) != former_owners_.end();
    }
    bool is_owned_here() const { return owned_here_; }
    // Returns whether `self`, this node, is the one that collects the votes.
    bool is_coordinator(const NodeLife& self) const {
        return coordinator_ ? coordinator_ == self : owned_here_;
    }
    // Only the owner's node and the coordinator learn that commit was requested.
    bool is_committing() const { return committing_; }
    // Returns whether the owner learns of a commit before the other nodes have applied it.
    bool returns_early() const { return early_return_; }
    // A hand-over goes through the coordinator, which must therefore know the transaction.
    bool has_confirmed_coordinator() const { return coordinator_ && confirmed_; }

    // Accepts `named` as the coordinator if there is none yet. Returns whether it is the
    // coordinator now.
    bool adopt_coordinator(const NodeLife& named);
    // Returns the coordinator to name in a call to `callee`. The owner's node nominates the first
    // callee that `is_eligible`.
    NodeLife coordinator_for_call(const NodeLife& callee, bool is_eligible);
    void on_reply(const NodeLife& callee) { confirmed_ |= callee == coordinator_; }

    void begin_commit(bool early_return = false) {
        committing_ = true;
        early_return_ = early_return;
    }
    // Gives up ownership, and returns the message that announces the new owner.
    HandedOver hand_over(const NodeLife& to, const Step& step);
    // Applies a hand-over. Returns false, and changes nothing, if the message is out of date.
    bool on_hand_over(const HandedOver& message, const NodeLife& self);

    void dump(JsonObject& json) const;

  private:
    NodeLife coordinator_;
    bool confirmed_ = true;  // The coordinator knows the transaction, so others may ask it.
    NodeLife owner_;
    std::vector<NodeLife> former_owners_;
    bool owned_here_ = false;
    bool committing_ = false;
    bool early_return_ = false;
};

}  // namespace cinnabar::commit
