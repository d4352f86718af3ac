// One transaction at one node. Its state is divided among parts that know nothing of this class:
//
//   Roles        which node owns the transaction, and which coordinates it
//   CallTracker  the calls received and made, and the reports of other nodes
//   Enlistments  the local services: their handlers, votes and notifications
//   Participant  this node's vote, and its prepare and outcome records
//   Termination  inquiries while in doubt, heuristic decisions, and the acknowledgement
//   Coordinator  vote requests, the commit record, and pending acknowledgements
//
// Transaction holds the outcome and the rules that span several parts. It validates each event
// before a part sees it, so a part's assertion can fail only by a bug, never by a peer's message.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "commit/call_tracker.hpp"
#include "commit/coordinator.hpp"
#include "commit/enlistments.hpp"
#include "commit/participant.hpp"
#include "commit/protocol.hpp"
#include "commit/roles.hpp"
#include "commit/step.hpp"
#include "commit/termination.hpp"

namespace cinnabar::commit {

// Alarms that Machine also raises, for transactions that it no longer holds.
inline constexpr const char* kNotInCopy =
    "has committed, and what this node did for it may not be in the copy that it was restored from";
inline constexpr const char* kToldOtherwise = "received an outcome that contradicts an earlier one";

class Transaction {
  public:
    // The transaction begins at this node.
    Transaction(const Tid& tid, const Options& node);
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
    void request_commit(const Step& step);
    void request_abort(bool by_owner, const Step& step);
    void hand_over(const NodeLife& to, const Step& step);

    // Calls and local services.
    void enter(ServiceId service, ServiceClass role, const Step& step);
    void leave(ServiceId service, const Step& step);
    void make_call(const NodeLife& callee, bool can_coordinate, const Step& step);
    void on_call_returned(const NodeLife& callee, uint32_t number, const ReplyTag* reply,
                          const Step& step);
    void on_call(const CallTag& tag, ServiceId service, ServiceClass role, const Step& step);
    void on_handler_left(const CallTag& tag, ServiceId service, EarlyVote early,
                         bool reaches_coordinator, const Step& step);
    void on_service_vote(ServiceId service, uint32_t question, Vote vote, bool is_overruled,
                         const Step& step);
    void on_service_notified(ServiceId service, const Step& step);

    // Messages. The caller passes on only those that may_say() authorises.
    bool may_say(const NodeLife& from, bool is_insider, const Message& message,
                 const Options& node) const;
    void on_hand_over(const HandedOver& message, const Step& step);
    void on_prepare(const NodeLife& from, const Prepare& message, const Step& step);
    void on_commit_request(const NodeLife& from, const Commit& message, const Step& step);
    void on_vote(const NodeLife& from, const Voted& message, const Step& step);
    void on_outcome(const NodeLife& from, const Ended& message, const Step& step);
    void on_ack(const NodeLife& from, const Step& step);
    void on_inquiry(const NodeLife& from, const Step& step);
    void on_answer(const NodeLife& from, Answer answer, const Step& step);
    // The decision register reminds this node of a commit with pending acknowledgements.
    void on_reminder(const NodeLife& from, const Debts& acks, const Step& step);

    // Failures and timers.
    void on_peer_lost(const NodeLife& peer, const Step& step);
    void on_peer_found(const NodeLife& peer, const Step& step);
    void on_unreachable(NodeId node, const Step& step);
    void on_deadline(const Step& step);
    // Repeats the inquiry or the outcome that is still unanswered.
    void retry(const Step& step);
    // Counts a retry, and returns the nodes without a log that have used up theirs.
    Debts count_retry(const Options& node) { return coordinator_.count_retry(node); }

    // Requests of an operator.
    void resolve(Outcome outcome, const Step& step);
    void forget(const Step& step);
    void write_off(NodeId node, const Step& step);

    // Queries for the node that drives the machine.
    const Tid& tid() const { return tid_; }
    Outcome outcome() const { return decision_.outcome; }
    const Cause& cause() const { return decision_.cause; }
    const NodeLife& coordinator() const { return roles_.coordinator(); }
    const NodeLife& owner() const { return roles_.owner(); }
    const Cause& doom() const { return participant_.doom(); }
    bool is_prepared() const { return participant_.is_prepared(); }
    bool is_committing() const { return roles_.is_committing(); }
    // Returns whether the services, which may hold locks, have not been told the end yet.
    bool holds_services() const { return !is_decided() || coordinator_.is_withheld(); }
    bool is_orphaned() const { return orphaned_; }
    bool is_resolved() const { return termination_.is_heuristic(); }
    // An operator's decision, which outcome() returns, is known to differ from the true outcome.
    bool is_mismatch() const { return termination_.is_mismatch(); }
    bool needs_operator() const { return termination_.needs_operator() && !is_decided(); }
    bool has_called(NodeId node) const { return calls_.has_called(node); }
    bool has_callees() const { return calls_.has_callees(); }
    bool has_service(ServiceId id) const { return services_.contains(id); }
    bool is_asked(ServiceId id, uint32_t question) const {
        return services_.is_asked(id, question);
    }
    bool may_wait(ServiceId id) const { return participant_.may_defer(id, services_); }
    std::vector<ServiceId> busy_services() const { return services_.busy(); }
    const Debts& owed() const { return coordinator_.pending_acks(); }
    // Returns this node's report, followed by those that it holds of other nodes.
    std::vector<Report> known() const;
    // Returns the other nodes whose votes are outstanding.
    std::vector<NodeId> asked() const;
    // Returns the nodes from which this one expects the outcome or an acknowledgement.
    std::vector<NodeId> awaited(NodeId decision_register) const;
    std::string dump() const;

    // Queries for Machine, which drops a transaction as soon as it is over.
    bool is_over() const { return over_; }
    Lsn outcome_record() const { return participant_.lsn(); }
    // Returns whether a late call or message could begin the transaction here again.
    bool may_come_again(const Options& node) const;
    // Returns whether a call has begun this transaction under the Tid of one that `named`
    // coordinated and has forgotten.
    bool is_namesake(const NodeLife& named, const Options& node) const;
    bool has_expired() const { return expired_; }
    // Returns whether this node has logged that the transaction aborted.
    bool has_logged_abort() const;

  private:
    bool is_decided() const { return decision_.outcome != Outcome::undecided; }
    bool is_idle() const { return services_.running_handlers() == 0 && !calls_.has_open_calls(); }
    // Returns whether this node collects the votes and has not left the decision to the register.
    bool decides(const Step& step) const {
        return roles_.is_coordinator(step.node.self) && !coordinator_.awaits_register();
    }
    bool may_work() const;
    bool is_in_doubt() const;
    bool awaits_end() const;

    void announce_hand_over(HandedOver message, const Step& step) const;
    void admit(ServiceId service, ServiceClass role, const Step& step);
    Report make_report(const Step& step);
    ReportList pass_reports(const Step& step);
    void release_replies(bool is_released, const Step& step);

    void advance(const Step& step);
    void send_vote(const Step& step);
    bool log_prepare(const Step& step);

    void on_reports(const NodeLife& from, std::span<const Report> reports, const Step& step);
    void coordinate(const Step& step);
    void decide_commit(const Step& step);
    Debts required_acks(const Step& step) const;
    bool log_decision(Outcome outcome, const Step& step);
    void on_register_decision(Outcome outcome, const Step& step);

    void commit(const Step& step);
    void abort(Cause cause, const Step& step, const NodeLife& source = {});
    void conclude(Outcome outcome, Cause cause, const Step& step);
    void apply_outcome(Outcome outcome, Cause cause, const Step& step);
    void log_withheld_commit(const Step& step);
    void on_commit_decision(const NodeLife& from, const Step& step);
    void drop(const Step& step);
    void abandon_callees(const Step& step);
    void finish(const Step& step);

    void request_outcome(const Step& step);
    void on_outcome_unknowable(const Step& step);
    void check_heuristic(const NodeLife& from, Outcome truth, const Step& step);
    void report_mismatch(const Step& step);
    void abandon_heuristic(const Step& step);

    Tid tid_;
    Roles roles_;
    CallTracker calls_;
    Enlistments services_;
    Participant participant_;
    Termination termination_;
    Coordinator coordinator_;

    Decision decision_;
    Ending ending_ = Ending::aborted;  // What the services are told, which may be `lost`.
    bool expired_ = false;             // The deadline has passed, so no more work is admitted.
    bool orphaned_ = false;            // A caller has been lost.
    bool cut_off_ = false;             // A reply has left while the coordinator could not be asked.
    bool over_ = false;
};

}  // namespace cinnabar::commit
