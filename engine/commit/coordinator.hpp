// This node as the coordinator of two-phase commit with presumed abort.
//
// In phase one it asks for votes until every call is covered by one (settle.hpp). The commit point
// is a forced record in its log, or an entry in a decision register. In phase two it announces the
// commit, and resends it until every node that depends on it has acknowledged. An abort needs no
// record and no acknowledgement, since a missing record means abort.
//
// A commit on which no durable state depends is not logged. A crash may then erase it, and a remote
// owner would be given a presumed abort. Such a commit is therefore withheld from all other nodes
// and services until the owner has acknowledged it, or until it is logged after all.
//
// Nor is this node's own transaction logged if it has only readers, whose services hold at most
// locks. They acknowledge it like any prepared node, so that none keeps its locks after a lost
// message.
//
// Every transaction has this part. It stays empty at a node that does not coordinate.
#pragma once

#include <cstdint>
#include <optional>
#include <utility>
#include <vector>

#include "base/json.hpp"
#include "base/small_vector.hpp"
#include "commit/call_tracker.hpp"
#include "commit/pending_applies.hpp"
#include "commit/protocol.hpp"
#include "commit/roles.hpp"
#include "commit/settle.hpp"
#include "commit/step.hpp"

namespace cinnabar::commit {

struct Decision {
    Outcome outcome = Outcome::undecided;
    Cause cause = {};
    Lsn lsn = {};  // The record that must be durable before the outcome is visible, or 0.
};

class Coordinator {
  public:
    // Where the list of pending acknowledgements survives a crash. The register never drops a
    // commit for which a node with a log was written off.
    enum class Store : uint8_t { none, log, decision_register, register_for_good };

    // The state of phase one. If no member is set, votes of other nodes are outstanding.
    struct Poll {
        Cause abort = {};
        bool can_commit = false;
        bool needs_own_vote = false;
    };

    Coordinator() = default;
    // Resumes phase two of a commit that an earlier incarnation decided.
    Coordinator(Debts pending_acks, Store store)
        : pending_acks_(std::move(pending_acks)), store_(store) {}

    // Phase one. Sends Prepare to each node whose vote is missing or does not cover its calls.
    Poll poll(const Roles& roles, const Reports& reports, const Step& step);
    void on_vote(NodeId from);
    bool has_asked(NodeId node) const;
    bool has_asked_other_than(NodeId self) const;
    bool awaits_vote(NodeId node) const;
    std::vector<NodeId> awaited_votes() const;
    // Answers an inquiry, and remembers the inquirer if the transaction is undecided.
    void answer_inquiry(const NodeLife& from, const Decision& decision, const Step& step);

    // The decision. Returns whether a node could ask for the outcome after a crash of this one.
    static bool must_be_durable(const Reports& reports, const NodeLife& self);
    // Returns whether every node can do without the outcome, so that the commit needs no record
    // although some have prepared.
    static bool are_all_readers(const Reports& reports);
    // Returns the nodes that must acknowledge a commit: the prepared ones, and the owner's.
    static Debts required_acks(const Reports& reports, const NodeLife& owner, const NodeLife& self);
    // Appends and forces the decision, and returns the LSN that the outcome must wait for. Returns
    // nothing if the log is full.
    std::optional<Lsn> log_decision(Outcome outcome, const Debts& acks, const Step& step);
    // While it waits for the register, the coordinator is in doubt like any prepared participant.
    bool awaits_register() const { return awaits_register_; }
    void begin_register_wait();
    void end_register_wait();
    void on_stored_in_register() { store_ = Store::decision_register; }
    bool is_stored() const { return store_ != Store::none; }

    // Phase two. `own_record` is the participant's outcome record at this node: the register may
    // forget the commit only after that is durable.
    const Debts& pending_acks() const { return pending_acks_; }
    void expect_acks(Debts acks) { pending_acks_ = std::move(acks); }
    // Call it before announce_commit(). Does nothing if the commit is stored, or if the owner is
    // local or is the only one to be notified.
    void withhold_if_unlogged(const Reports& reports, const NodeLife& owner, const Step& step);
    bool is_withheld() const { return is_withheld_; }
    // Begin this wait before announce_commit(). No message tells a remote owner of the commit
    // until release_owner(), which ends it.
    PendingApplies& applies() { return applies_; }
    const PendingApplies& applies() const { return applies_; }
    void release_owner(Lsn decision, const Step& step);
    void announce_commit(const Reports& reports, Lsn decision, Lsn own_record, const Step& step);
    // Announces a withheld commit to the other nodes if that is safe now. Returns false if it stays
    // withheld.
    bool end_withholding(const Reports& reports, const NodeLife& owner, Lsn decision,
                         const Step& step);
    // Sends the abort to every node that this one answers for, except `source`, which knows. An
    // empty `source` means that the abort originates here. Any node may call this.
    void announce_abort(const Roles& roles, const CallTracker& calls, const Decision& decision,
                        const NodeLife& source, const Step& step) const;
    // Returns whether this was the last pending acknowledgement.
    bool on_ack(const NodeLife& from, Lsn own_record, const Step& step);
    // Resends the outcome to every node that has not acknowledged it, or to one of them.
    void resend(const Decision& decision, const Step& step) const;
    void resend_to(NodeId node, const Decision& decision, const Step& step) const;
    // Counts a retry, and returns the nodes without a log that have used up theirs.
    Debts count_retry(const Options& node);
    // Returns whether `peer` has restarted since it voted, and lost all that needed the outcome.
    bool has_lost_volatile_state(const NodeLife& peer) const;
    // An operator gives up on one node's acknowledgement. Returns false if that was not pending.
    bool write_off(NodeId node, Outcome outcome, Lsn own_record, const Step& step);
    void write_off_all(Lsn own_record, const Step& step);

    void dump_phase_one(JsonObject& json) const;
    void dump_phase_two(JsonObject& json) const;

  private:
    struct Request {
        NodeId node;
        uint32_t rounds = 0;
        bool outstanding = false;
    };

    bool awaits_ack(const NodeLife& node) const;
    bool remove_pending_ack(NodeId node);
    void keep_in_register_for(NodeId node);
    void forget(Lsn own_record, const Step& step);

    SmallVector<Request, kUsualParticipants>
        requests_;  // One for each node that was asked to vote.
    // These nodes were told `in_progress`. They must hear of an abort even if no report names them.
    std::vector<NodeLife> inquirers_;
    Debts pending_acks_;
    PendingApplies applies_;  // Its nodes are among those of pending_acks_.
    uint32_t retries_ = 0;    // Counted only while a node without a log has not acknowledged.
    Store store_ = Store::none;
    bool awaits_register_ = false;
    bool is_withheld_ = false;
};

}  // namespace cinnabar::commit
