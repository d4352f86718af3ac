// An operator decides for a voter that can reach nobody who knows. The services are told, and the
// node goes on asking: where the truth was another one, that is damage, and is said. And he ends
// the waiting for those who never come back.
#include <algorithm>

#include "commit/transaction.hpp"

namespace cinnabar::commit {

Transaction::Transaction(const Resolved& record, Lsn lsn)
    : tid_(record.tid),
      coordinator_(record.coordinator),
      owner_(record.tid.birth),
      stage_(Stage::voted),
      life_(record.voter),
      vote_(Vote::recoverable),
      vote_lsn_(lsn),
      outcome_(record.outcome),
      resolved_(true) {}

std::vector<NodeId> Transaction::awaited(NodeId decision_register) const {
    std::vector<NodeId> nodes;
    for (const Debt& debt : owed_) nodes.push_back(debt.node.node);
    const bool asks = resolved_ || (outcome_ == Outcome::undecided && awaits_outcome());
    if (!asks || unknowable_) return nodes;
    if (!deciding_ && !lost_there_) nodes.push_back(coordinator_.node);
    if (decision_register.value != 0 && (deciding_ || is_prepared()))
        nodes.push_back(decision_register);
    return nodes;
}

std::vector<Report> Transaction::known() const {
    std::vector<Report> known;
    if (life_) known.push_back(counts());  // else its log has told it the outcome, and no more
    for (const Report& report : reports_)
        if (report.node != life_) known.push_back(report);
    return known;
}

std::vector<NodeId> Transaction::asked() const {
    std::vector<NodeId> nodes;
    for (const Asked& one : asked_)
        if (one.open && one.node != life_.node) nodes.push_back(one.node);
    return nodes;
}

std::vector<ServiceId> Transaction::busy_services() const {
    std::vector<ServiceId> busy;
    for (const Service& service : services_)
        if (service.working > 0 || service.question != 0 || (service.told && !service.through))
            busy.push_back(service.id);
    return busy;
}

void Transaction::resolve(Outcome outcome, const Step& step) {
    if (deciding_) return decide_for_all(outcome, step);
    if (outcome_ != Outcome::undecided || !is_prepared() || leads(step))
        return step.out.refused(tid_, Refusal::ending);
    if (vote_lsn_.value != 0) {  // else a crash takes all that this is about
        const auto lsn = step.out.append(Resolved{tid_, coordinator_, life_, outcome});
        if (!lsn) return step.out.refused(tid_, Refusal::log_full);
        step.out.force(*lsn);
        outcome_lsn_ = *lsn;
    }
    outcome_ = outcome;
    cause_ = {Reason::operated, step.node.self.node};
    ending_ = outcome == Outcome::committed ? Ending::committed : Ending::aborted;
    resolved_ = true;
    unknowable_ = lost_there_ = false;  // it asks anew
    answer_held(false, step);
    if (owned_) step.out.finished(tid_, outcome, cause_, outcome_lsn_);
    end_services(step);
    ask_coordinator(step);
}

// The decision register is gone. Others take this node's word for the outcome, so it is as durable
// as if there had never been one.
void Transaction::decide_for_all(Outcome outcome, const Step& step) {
    if (!write_outcome(outcome, step)) return step.out.refused(tid_, Refusal::log_full);
    vote_lsn_ = {};  // no note need follow that record
    deciding_ = false;
    if (outcome == Outcome::committed) return tell_commit(step);
    abort({Reason::operated, step.node.self.node}, {}, step);
}

void Transaction::learn_truth(const NodeLife& from, const Ended& message, const Step& step) {
    if (from.node != coordinator_.node && from.node != owner_.node &&
        from.node != step.node.decision_register)
        return;
    if (vote_lsn_.value != 0) {  // the services find what they were told
        const auto lsn = step.out.append(Decided{tid_, outcome_, {}});
        if (!lsn) return step.out.retry_later(tid_);
        vote_lsn_ = *lsn;
    }
    resolved_ = false;
    if (message.outcome != outcome_)
        step.out.alarm(tid_,
                       "an operator decided otherwise than the coordinator: what was done for it "
                       "here does not fit what others did");
    outcome_ = message.outcome;  // the services heard another one
    if (message.outcome == Outcome::committed) owe(from, step);
    end_services(step);
}

void Transaction::forget(const Step& step) {
    if (outcome_ == Outcome::undecided) return step.out.refused(tid_, Refusal::undecided);
    if (resolved_) return never_learn_truth(step);
    if (owed_.empty()) return step.out.refused(tid_, Refusal::ending);
    write_off_debts({}, step);
}

void Transaction::write_off(NodeId node, const Step& step) {
    if (coordinator_.node == node && !leads(step)) {
        if (resolved_) return never_learn_truth(step);
        return unanswered(coordinator_, {tid_, Answer::forgotten}, step);  // as if it had said so
    }
    std::vector<Debt> left = owed_;
    if (std::erase_if(left, [&](const Debt& debt) { return debt.node.node == node; }) > 0)
        write_off_debts(std::move(left), step);
}

// After a restart nobody waits for the others either.
void Transaction::write_off_debts(std::vector<Debt> left, const Step& step) {
    if (debts_in_ == Place::log) {
        const Record record =
            left.empty() ? Record(Forgotten{tid_}) : Record(Decided{tid_, outcome_, left});
        // A full log does without: it says that the node is written off, and after a restart that
        // is told again at most.
        step.out.append(record);
        if (left.empty()) debts_in_ = Place::nowhere;
    } else if (debts_in_ == Place::decision_register && !left.empty()) {
        step.out.send(step.node.decision_register, Decide{tid_, coordinator_, left}, {});
    }
    owed_ = std::move(left);
    if (owed_.empty()) forget_debts(step);
    end_services(step);
}

void Transaction::never_learn_truth(const Step& step) {
    if (vote_lsn_.value != 0 && !step.out.append(Decided{tid_, outcome_, {}}))
        return step.out.refused(tid_, Refusal::log_full);
    resolved_ = false;
    step.out.alarm(tid_, "an operator decided, and nobody knows any more whether that was right");
    end_services(step);
}

}  // namespace cinnabar::commit
