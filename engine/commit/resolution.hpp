// Phase two of one transaction at one node: how the outcome is reached, applied and acknowledged,
// also after failures and by an operator's decision.
//
// It owns the outcome, what the node has noticed of failures, and the termination protocol. Phase
// one (transaction.hpp) hands over to it, and is never called back.
#pragma once

#include "commit/parts.hpp"
#include "commit/termination.hpp"

namespace cinnabar::commit {

// Alarms that Machine also raises, for transactions that it no longer holds.
inline constexpr const char* kNotInCopy =
    "has committed, and what this node did for it may not be in the copy that it was restored from";
inline constexpr const char* kToldOtherwise = "received an outcome that contradicts an earlier one";

class Resolution {
  public:
    explicit Resolution(Outcome outcome = Outcome::undecided) : decision_{outcome} {}
    explicit Resolution(const Resolved& record) : decision_{record.outcome} {
        record.voter ? termination_.begin_heuristic() : termination_.restore_mismatch();
    }

    // The end of phase one.
    bool log_decision(Outcome outcome, const Turn& step);
    void commit(const Turn& step);
    void abort(Cause cause, const Turn& step, const NodeLife& source = {});
    void conclude(Outcome outcome, Cause cause, const Turn& step);
    void finish(const Turn& step);
    void request_outcome(const Turn& step);
    void on_register_decision(Outcome outcome, const Turn& step);
    // A node whose vote has released it needs no outcome.
    void set_released(bool is_released) { over_ = is_released; }

    // Messages that Transaction::may_say has authorised, and the answers of services.
    void on_outcome(const NodeLife& from, const Ended& message, const Turn& step);
    void on_ack(const NodeLife& from, const Turn& step);
    // The node has applied the commit, or has been lost.
    void stop_awaiting_apply(NodeId node, const Turn& step);
    void on_inquiry(const NodeLife& from, const Turn& step);
    void on_answer(const NodeLife& from, Answer answer, const Turn& step);
    // The decision register reminds this node of a commit with pending acknowledgements.
    void on_reminder(const NodeLife& from, const Debts& acks, const Turn& step);
    void on_service_notified(ServiceId service, const Turn& step);

    // Failures and timers.
    void on_peer_lost(const NodeLife& peer, const Turn& step);
    void on_peer_found(const NodeLife& peer, const Turn& step);
    void on_unreachable(NodeId node, const Turn& step);
    void on_deadline(const Turn& step);
    // Repeats the inquiry or the outcome that is still unanswered.
    void retry(const Turn& step);

    // Requests of an operator.
    void resolve(Outcome outcome, const Turn& step);
    void forget(const Turn& step);
    void write_off(NodeId node, const Turn& step);

    const Decision& decision() const { return decision_; }
    Outcome outcome() const { return decision_.outcome; }
    bool is_decided() const { return decision_.outcome != Outcome::undecided; }
    Ending ending() const { return ending_; }
    const Termination& termination() const { return termination_; }
    bool has_expired() const { return expired_; }
    bool is_orphaned() const { return orphaned_; }
    // Machine drops the transaction as soon as this is true.
    bool is_over() const { return over_; }
    // Returns whether this node has logged that the transaction aborted.
    bool has_logged_abort(const Parts& parts) const;

  private:
    void apply_outcome(Outcome outcome, Cause cause, const Turn& step);
    void log_withheld_commit(const Turn& step);
    void on_commit_decision(const NodeLife& from, bool wants_applied, const Turn& step);
    void give_up_applies(const Turn& step) const;
    void drop(const Turn& step);
    static void abandon_callees(const Turn& step);
    void on_outcome_unknowable(const Turn& step);
    void check_heuristic(const NodeLife& from, Outcome truth, const Turn& step);
    void report_mismatch(const Turn& step);
    void abandon_heuristic(const Turn& step);

    Decision decision_;
    Termination termination_;
    Ending ending_ = Ending::aborted;  // What the services are told, which may be `lost`.
    bool expired_ = false;             // The deadline has passed, so no more work is admitted.
    bool orphaned_ = false;            // A caller has been lost.
    bool over_ = false;
};

}  // namespace cinnabar::commit
