// The path of a transaction that stays within its node.
//
// Such a transaction is not in the state machine. Its branch records who has enlisted, voted and
// been notified (LocalState), and the owner's thread calls the participants in turn. This covers
// only the usual course: each participant votes at once, and none of them votes to abort.
//
// Anything else *promotes* the transaction: a call to another node, a late vote, a deadline, a full
// log, an operator. Promotion replays the recorded course as events, so the machine is then in the
// state that it would have reached by itself. The ordering rules are those of the machine:
//   1. The commit record follows the participants' records in the log.
//   2. It is durable before a participant or the owner learns of the commit.
//
// Has no state of its own. The caller holds the mutex of the transaction's shard.
#pragma once

#include <memory>
#include <mutex>
#include <optional>

#include "node/gate.hpp"
#include "node/stepper.hpp"

namespace cinnabar::node {

class LocalPath {
  public:
    LocalPath(const Stepper& stepper, const Sharded<std::shared_ptr<Gate>>& gates)
        : to_(stepper.targets()), stepper_(stepper), gates_(gates) {}

    // Enlists the participant. Returns false if the transaction is not on this path any more.
    bool enter(Branch& branch, ServiceId service, ServiceClass role) const;

    // Commits or aborts, and releases the mutex while it forces the log or calls a participant. It
    // returns nothing if the transaction was promoted. The machine then has the owner's request if
    // `branch.resumed` is set, and the caller must run those actions.
    std::optional<End> finish(Branch& branch, bool commit, ShardLock& lock) const {
        return reach_outcome(branch, commit, lock) ? complete(branch, lock) : std::nullopt;
    }
    // The same in two halves, between which the caller may release the mutex. The first does not
    // force the log, and returns false if the transaction was promoted.
    bool reach_outcome(Branch& branch, bool commit, ShardLock& lock) const;
    std::optional<End> complete(Branch& branch, ShardLock& lock) const;

    // These do nothing to a transaction that the machine has. The last one needs the whole mutex.
    void promote(Branch& branch) const;
    void promote(const Tid& tid) const;
    void promote_all() const;

    // Passes a vote to the machine, unless the request has been answered.
    void take_vote(commit::VoteGiven vote, Actions& actions) const;

  private:
    bool decide(Branch& branch, ShardLock& lock) const;
    bool is_usual(commit::VoteGiven vote, const Participation& part) const;
    bool log_commit(Branch& branch) const;
    bool make_durable(Branch& branch, ShardLock& lock) const;
    bool notify_all(Branch& branch, ShardLock& lock) const;
    void replay_votes(Branch& branch) const;
    void replay_notifications(Branch& branch) const;

    const Stepper::Targets& to_;
    const Stepper& stepper_;
    const Sharded<std::shared_ptr<Gate>>& gates_;
};

}  // namespace cinnabar::node
