// One transaction at one node, and phase one of the protocol: its calls, its votes and the
// coordinator's decision. Its state is in its parts (parts.hpp) and in phase two (resolution.hpp).
//
// Both phases validate each event before a part sees it, so a part's assertion can fail only by a
// bug, never by a peer's message.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "commit/resolution.hpp"

namespace cinnabar::commit {

class Transaction {
  public:
    // The transaction begins at this node.
    Transaction(const Tid& tid, const Options& node, const CallTracker* calls = nullptr);
    // A first call or a hand-over brings the transaction to `self`.
    Transaction(const Tid& tid, const NodeLife& coordinator, const NodeLife& self);
    // Recovery found that an earlier incarnation prepared, or that an operator decided for it.
    Transaction(const Prepared& record, Lsn lsn);
    Transaction(const Resolved& record, Lsn lsn);
    // An earlier incarnation decided, and acknowledgements are pending. `own_record` is a record
    // that may hold the outcome for this node's own services, or 0.
    Transaction(const Tid& tid, Outcome outcome, Coordinator coordinator, const Options& node,
                Lsn own_record);

    // Requests of the owner's process.
    void request_commit(const Turn& step);
    void request_abort(bool by_owner, const Cause& cause, const Turn& step);
    void hand_over(const NodeLife& to, const Turn& step);

    // Calls and local services.
    void enter(ServiceId service, ServiceClass role, const Turn& step);
    void leave(ServiceId service, const Turn& step);
    void make_call(const NodeLife& callee, bool can_coordinate, const Turn& step);
    void on_call_returned(const NodeLife& callee, uint32_t number, const ReplyTag* reply,
                          const Turn& step);
    void on_call(const CallTag& tag, ServiceId service, ServiceClass role, const Turn& step);
    void on_handler_left(const CallTag& tag, ServiceId service, EarlyVote early,
                         bool reaches_coordinator, const Turn& step);
    void on_service_vote(ServiceId service, uint32_t question, const ServiceVote& answer,
                         const Turn& step);

    // Messages. The caller passes on only those that may_say() authorises.
    bool may_say(const NodeLife& from, bool is_insider, const Message& message,
                 const Options& node) const;
    void on_hand_over(const HandedOver& message, const Turn& step);
    void on_prepare(const NodeLife& from, const Prepare& message, const Turn& step);
    void on_commit_request(const NodeLife& from, const Commit& message, const Turn& step);
    void on_reports(const NodeLife& from, std::span<const Report> reports, const Turn& step);

    // All other events go to phase two.
    Resolution& resolution() { return resolution_; }
    Parts& parts() { return parts_; }

    // Queries for the node that drives the machine.
    const Resolution& resolution() const { return resolution_; }
    const Parts& parts() const { return parts_; }
    const Tid& tid() const { return tid_; }
    Outcome outcome() const { return resolution_.outcome(); }
    // The same for counters and Node::outcome. A reader that has missed the outcome has none.
    Outcome known_outcome() const {
        const bool has_missed_it =
            resolution_.ending() == Ending::lost && parts_.holds_only_locks();
        return has_missed_it ? Outcome::undecided : outcome();
    }
    const Cause& cause() const { return resolution_.decision().cause; }
    const NodeLife& coordinator() const { return parts_.roles.coordinator(); }
    const NodeLife& owner() const { return parts_.roles.owner(); }
    bool is_prepared() const { return parts_.participant.is_prepared(); }
    // Returns whether the services, which may hold locks, have not been told the end yet.
    bool holds_services() const { return !is_decided() || parts_.coordinator.is_withheld(); }
    // Returns whether the owner must not learn of the commit yet (pending_applies.hpp).
    bool awaits_applies() const { return parts_.coordinator.applies().is_active(); }
    bool is_resolved() const { return resolution_.termination().is_heuristic(); }
    // An operator's decision, which outcome() returns, is known to differ from the true outcome.
    bool is_mismatch() const { return resolution_.termination().is_mismatch(); }
    bool needs_operator() const {
        return resolution_.termination().needs_operator() && !is_decided();
    }
    const Debts& owed() const { return parts_.coordinator.pending_acks(); }
    // Returns this node's report, followed by those that it holds of other nodes.
    std::vector<Report> known() const;
    // Returns the other nodes whose votes are outstanding.
    std::vector<NodeId> asked() const;
    // Returns the nodes from which this one expects the outcome or an acknowledgement.
    std::vector<NodeId> awaited(NodeId decision_register) const;
    std::string dump() const;

    // Returns whether a late call or message could begin the transaction here again.
    bool may_come_again(const Options& node) const;
    // Returns whether a call has begun this transaction under the Tid of one that `named`
    // coordinated and has forgotten.
    bool is_namesake(const NodeLife& named, const Options& node) const;

  private:
    bool is_decided() const { return resolution_.is_decided(); }
    bool may_work() const;
    void announce_hand_over(HandedOver message, const Turn& step) const;
    void admit(ServiceId service, ServiceClass role, const Turn& step);
    void advance(const Turn& step);
    void send_vote(const Turn& step);
    void coordinate(const Turn& step);
    void decide_commit(const Turn& step);

    Tid tid_;
    Parts parts_;
    Resolution resolution_;
};

}  // namespace cinnabar::commit
