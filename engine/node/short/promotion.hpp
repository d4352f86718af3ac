// The usual transaction stays on a *short path*, and is not in the state machine. Its branch
// records who has enlisted, voted and been notified (ShortState). OwnerPath serves it at its
// owner's node, and LeafPath at the nodes that the owner calls. They write the machine's records
// and send its messages.
//
// Anything unusual *promotes* the transaction: a late vote, a nested call, a deadline, a full log,
// a lost session, an operator. Promotion replays the recorded course as events, so the machine is
// then in the state that it would have reached by itself.
//
// Has no state of its own. The caller holds the mutex of the transaction's shard.
#pragma once

#include <optional>

#include "node/stepper.hpp"

namespace cinnabar::node {

class Promotion {
  public:
    explicit Promotion(const Stepper& stepper) : to_(stepper.targets()), stepper_(stepper) {}

    // These do nothing to a transaction that the machine has. The last two need the whole mutex.
    void promote(Branch& branch) const;
    void promote(const Tid& tid) const;
    void promote_all() const;
    void promote_distributed() const;

    // Passes a vote to the machine, unless the request has been answered.
    void take_vote(commit::VoteGiven vote, Actions& actions) const;

  private:
    // Where `actions` is null, the short path has had all effects of the events already.
    void replay(Branch& branch, const commit::Event& event, Actions* actions = nullptr,
                std::optional<Lsn> logged = {}) const;
    void replay_owner(Branch& branch, ShortState::Stage stage) const;
    void replay_leaf(Branch& branch, ShortState::Stage stage) const;
    commit::CallTag replay_calls(Branch& branch) const;
    void replay_finished_work(Branch& branch) const;
    void replay_open_work(Branch& branch) const;
    void replay_votes(Branch& branch, Actions* actions, std::optional<Lsn> logged) const;
    void replay_notifications(Branch& branch, Actions* actions) const;

    const Stepper::Targets& to_;
    const Stepper& stepper_;
};

}  // namespace cinnabar::node
