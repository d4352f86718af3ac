// The termination protocol: how a node that does not decide learns the outcome, and acknowledges
// it.
//
// A node in doubt asks the coordinator, and then the decision register if there is one. It never
// decides by a timeout. If neither can know, it raises an alarm and waits for an operator. The
// operator's decision is heuristic: the node goes on asking. If the true outcome differs, the node
// keeps that mismatch, and reports it to the coordinator, until an operator forgets it.
#pragma once

#include <cstdint>

#include "base/json.hpp"
#include "commit/protocol.hpp"
#include "commit/step.hpp"

namespace cinnabar::commit {

class Termination {
  public:
    // Sends the inquiry. Returns false if there is no node to send it to.
    bool inquire(const Inquiry& inquiry, const Step& step);
    // The coordinator is reachable, so the next inquiry goes to it alone.
    void on_coordinator_alive() { unanswered_inquiries_ = 0; }
    // Takes an answer without an outcome, at a prepared node that has a log. Returns false if no
    // node is left that could know the outcome.
    bool on_answer(const NodeLife& from, Answer answer, const Options& node);
    // Raises the alarm that an operator must decide, once.
    void require_operator(const Step& step);

    bool coordinator_cannot_know() const { return coordinator_cannot_know_; }
    // The register has not met the coordinator, which may be deciding in its own log. The node
    // keeps asking both, but an operator need not wait for the register.
    void on_unknown_to_register() { register_cannot_know_ = true; }
    bool register_cannot_know() const { return register_cannot_know_; }
    bool needs_operator() const { return needs_operator_; }

    // An operator has decided, and the true outcome is not known yet.
    bool is_heuristic() const { return heuristic_; }
    void begin_heuristic();
    // The true outcome has arrived. If it differs from the operator's, that is a mismatch and an
    // alarm.
    void check_heuristic(Outcome heuristic, Outcome truth, const Step& step);
    // The true outcome will never arrive. Raises an alarm.
    void abandon_heuristic(const Step& step);

    bool is_mismatch() const { return mismatch_; }
    void restore_mismatch() { mismatch_ = true; }
    void forget_mismatch() { mismatch_ = false; }

    // Notes that the commit which `sender` has announced, or the mismatch, must be acknowledged.
    void defer_ack(NodeId sender, NodeId coordinator, const Options& node);
    // Sends the deferred acknowledgement, if there is one, once `outcome_record` is durable.
    void send_ack(Lsn outcome_record, const Step& step);

    // The same for the notice that the services have applied the commit, which needs no record.
    void defer_applied(NodeId coordinator) { applied_to_ = coordinator; }
    void send_applied(const Step& step);

    void dump(JsonObject& json) const;

  private:
    uint32_t unanswered_inquiries_ = 0;
    NodeId ack_to_;
    NodeId applied_to_;
    bool coordinator_cannot_know_ = false;
    bool register_cannot_know_ = false;
    bool needs_operator_ = false;  // Never true together with heuristic_.
    bool heuristic_ = false;
    bool mismatch_ = false;  // Never true together with heuristic_.
};

}  // namespace cinnabar::commit
