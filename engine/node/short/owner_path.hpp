// The short path (promotion.hpp) at the node that owns a transaction.
//
// The owner's thread calls the participants in turn. Each must vote at once, and none to abort. If
// the owner has made calls, its node must coordinate without a register, and each callee must be a
// leaf. Those that have not voted on their last reply are then asked. The ordering rules are those
// of the machine:
//   1. The commit record follows the participants' records in the log.
//   2. It is durable before a participant, a leaf or the owner learns of the commit. Only a
//      KeyValueStore learns of a local commit on a disk at once (COMMIT.md, "Early release").
//   3. It is written only after every leaf has voted on all its calls.
//   4. It is kept until every leaf has acknowledged it.
//   5. The owner learns of it after each leaf that is read without locks has applied it.
// A transaction that has only readers needs no record (COMMIT.md, "Readers").
//
// Has no state of its own. The caller holds the mutex of the transaction's shard.
#pragma once

#include <memory>
#include <mutex>
#include <optional>

#include "node/participants/gate.hpp"
#include "node/short/promotion.hpp"

namespace cinnabar::node {

class OwnerPath {
  public:
    OwnerPath(const Stepper& stepper, const Sharded<std::shared_ptr<Gate>>& gates)
        : to_(stepper.targets()), stepper_(stepper), promotion_(stepper), gates_(gates) {}

    // These five return nothing, or false, if the event is the machine's.
    std::optional<commit::CallTag> make_call(Branch& branch, const NodeLife& callee) const;
    static bool take_reply(Branch& branch, const commit::CallTag& call,
                           const commit::ReplyTag& reply);
    // The last vote leads to the stage `committed`. The caller must then have complete() called.
    bool take_vote(Branch& branch, const NodeLife& from, const commit::Voted& voted) const;
    bool take_ack(Branch& branch, const NodeLife& from, const commit::Acknowledged& ack) const;
    // The message is Applied. If the branch then has a held commit that awaits no other leaf, the
    // caller must report it.
    static bool take_applied(Branch& branch, const NodeLife& from);

    // Commits or aborts, and releases the mutex while it forces the log or calls a participant. It
    // returns nothing if the transaction was promoted, or awaits leaves. The owner's request has
    // then been taken if `branch.resumed` is set, and the caller must run those actions.
    std::optional<End> finish(Branch& branch, bool commit, ShardLock& lock) const {
        return reach_outcome(branch, commit, lock) ? complete(branch, lock) : std::nullopt;
    }
    // The same in two halves, between which the caller may release the mutex. The first does not
    // force the log, and returns false where finish() returns nothing.
    bool reach_outcome(Branch& branch, bool commit, ShardLock& lock) const;
    std::optional<End> complete(Branch& branch, ShardLock& lock) const;

  private:
    bool decide(Branch& branch, ShardLock& lock) const;
    bool notify_early(Branch& branch, ShardLock& lock) const;
    bool log_own_vote(Branch& branch) const;
    void request_votes(Branch& branch) const;
    bool log_commit(Branch& branch) const;
    bool make_durable(Branch& branch, ShardLock& lock) const;
    bool announce(Branch& branch, ShardLock& lock) const;
    void await_acks(Branch& branch, Cost& cost) const;

    const Stepper::Targets& to_;
    const Stepper& stepper_;
    const Promotion promotion_;
    const Sharded<std::shared_ptr<Gate>>& gates_;
};

}  // namespace cinnabar::node
