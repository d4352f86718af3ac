#include "commit/termination.hpp"

#include <utility>

#include "base/check.hpp"
#include "commit/mutant.hpp"

namespace cinnabar::commit {

// The register aborts a transaction that it has not heard of. A participant therefore asks it only
// after an inquiry to the coordinator has gone unanswered, or if the coordinator was an earlier
// incarnation of this node.
bool Termination::inquire(const Inquiry& inquiry, const Step& step) {
    const bool is_remote = inquiry.coordinator.node != step.node.self.node;
    if (is_remote) step.out.send(inquiry.coordinator.node, inquiry, {});
    if (!step.node.has_register() || !inquiry.is_prepared) return is_remote;
    const bool is_silent = unanswered_inquiries_++ > 0 && !mutant(Mutant::register_not_asked);
    if (!is_remote || is_silent) step.out.send(step.node.decision_register, inquiry, {});
    return true;
}

bool Termination::on_answer(const NodeLife& from, Answer answer, const Options& node) {
    CNB_CHECK(node.self.node.has_log());
    const bool cannot_know = answer == Answer::ask_operator || answer == Answer::ask_register;
    coordinator_cannot_know_ |= cannot_know;
    // A register answers `not_mine` if it has never met the coordinator.
    if (from.node == node.decision_register)
        return answer != Answer::not_mine || !coordinator_cannot_know_;
    return !cannot_know || node.has_register();
}

void Termination::require_operator(const Step& step) {
    CNB_CHECK(!heuristic_);
    if (!std::exchange(needs_operator_, true))
        step.alarm("nobody knows any more how it ended: an operator has to decide");
}

// The node asks every source again, since one of them may yet learn the outcome.
void Termination::begin_heuristic() {
    heuristic_ = true;
    needs_operator_ = coordinator_cannot_know_ = false;
}

void Termination::check_heuristic(Outcome heuristic, Outcome truth, const Step& step) {
    CNB_CHECK(heuristic_ && !needs_operator_);
    heuristic_ = false;
    mismatch_ = heuristic != truth;
    if (mismatch_)
        step.alarm(
            "an operator decided against the coordinator's outcome: this node is inconsistent with "
            "the other participants");
}

void Termination::abandon_heuristic(const Step& step) {
    CNB_CHECK(heuristic_ && !needs_operator_);
    heuristic_ = false;
    step.alarm("an operator decided, and nobody knows any more whether that was right");
}

// The coordinator collects the acknowledgements even if the register announced the outcome.
void Termination::defer_ack(NodeId sender, NodeId coordinator, const Options& node) {
    const NodeId to = sender == node.decision_register ? coordinator : sender;
    ack_to_ = to == node.self.node ? NodeId{} : to;
}

// The acknowledgement lets the coordinator forget the outcome, so this node must never ask again.
void Termination::send_ack(Lsn outcome_record, const Step& step) {
    if (ack_to_.value == 0) return;
    step.out.send(std::exchange(ack_to_, {}), Acknowledged{step.tid, mismatch_},
                  mutant(Mutant::acknowledged_early) ? Lsn{} : outcome_record);
}

void Termination::send_applied(const Step& step) {
    if (applied_to_.value != 0)
        step.out.send(std::exchange(applied_to_, {}), Applied{step.tid}, {});
}

}  // namespace cinnabar::commit
