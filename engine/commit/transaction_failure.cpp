// What a node does when others are lost, when they are back, and when time is over. Who has not
// voted may abort by itself; who is prepared asks the coordinator, and never decides.
#include <algorithm>
#include <utility>

#include "commit/mutant.hpp"
#include "commit/transaction.hpp"

namespace cinnabar::commit {

void Transaction::peer_lost(const NodeLife& peer, const Step& step) {
    if (outcome_ != Outcome::undecided) return;
    const Cause lost{Reason::node_lost, peer.node};
    // Who has handed it over may go when it has voted, which the coordinator knows.
    const bool may_go = has_owned(peer) && (!leads(step) || has_told_calls(peer));
    const bool called_us = !may_go && was_called_by(peer);
    orphaned_ |= called_us;
    if (leads(step)) {
        if (peer == owner_ && !committing_)
            return abort({Reason::owner_lost, peer.node}, peer, step);
        const auto asked = std::ranges::find(asked_, peer.node, &Asked::node);
        if (asked != asked_.end() && asked->open) return abort(lost, {}, step);
    } else if (awaits_outcome()) {
        if (called_us || peer == coordinator_) ask_coordinator(step);
        return;
    } else if (awaits_end() && called_us) {
        return lose_superior(peer, step);
    } else if (called_us && peer == heard_.front().node) {
        return abort(lost, {}, step);
    }
    const bool owes_vote = has_owned(peer) && !may_go;
    const bool is_needed = (leads(step) || !may_go) && has_undurable_calls(peer);
    if (!doom_ && (called_us || owes_vote || peer == coordinator_ || is_needed)) doom_ = lost;
}

// Has it voted, and spoken of all calls that have come from it?
bool Transaction::has_told_calls(const NodeLife& peer) const {
    const Report* report = reports_.find(peer.node);
    if (report == nullptr || report->node != peer || report->vote == Vote::none) return false;
    const auto heard = std::ranges::find(heard_, peer, &Edge::node);
    if (heard == heard_.end()) return true;
    const auto made = std::ranges::find(report->made, life_, &Edge::node);
    return made != report->made.end() && made->calls.includes(heard->calls);
}

// Of a read-only voter the outcome does not depend, nor it on the outcome; but somebody here is to
// be told of the end.
void Transaction::lose_superior(const NodeLife& peer, const Step& step) {
    if (coordinator_ && coordinator_ != peer) return ask_coordinator(step);
    conclude_lost(step);
}

void Transaction::conclude_lost(const Step& step) {
    // Nobody commits what this node refused.
    if (vote_ == Vote::abort) return conclude(Outcome::aborted, doom_, step);
    outcome_ = Outcome::aborted;
    ending_ = Ending::lost;
    for (const Callee& callee : made_)  // they would wait until the deadline
        if (orphaned_ && !callee.calls.empty() && callee.node != coordinator_)
            step.out.send(callee.node.node, Unanswered{tid_, Answer::dropped}, {});
    if (owned_)
        step.out.finished(tid_, Outcome::undecided, {Reason::unknown, coordinator_.node}, {});
    end_services(step);
}

// Calls to a node that are covered by no vote that survives its loss.
bool Transaction::has_undurable_calls(const NodeLife& peer) const {
    const auto callee = std::ranges::find(made_, peer, &Callee::node);
    if (callee == made_.end() || callee->calls.empty()) return false;
    const Report* report = reports_.find(peer.node);
    if (report == nullptr) return true;
    if (has_owned(peer) && report->vote == Vote::read_only) {  // it may go, and holds nothing
        const auto heard = std::ranges::find(report->heard, life_, &Edge::node);
        return heard == report->heard.end() || !heard->calls.includes(callee->calls);
    }
    return report->vote != Vote::recoverable;
}

void Transaction::peer_found(const NodeLife& peer, const Step& step) {
    // What was volatile in an earlier life is gone, and nobody waits for its outcome.
    const auto is_void = [&](const Debt& debt) {
        return debt.node.node == peer.node && debt.node < peer && !debt.recoverable;
    };
    if (std::ranges::any_of(owed_, is_void)) return acknowledged(peer, step);
    for (const Debt& debt : owed_)
        if (debt.node.node == peer.node) tell_again(debt, step);
    if (resolved_ && peer.node == coordinator_.node) return ask_coordinator(step);
    if (outcome_ == Outcome::undecided && peer.node == coordinator_.node && !leads(step) &&
        awaits_outcome()) {
        unanswered_ = 0;  // what was asked before may be lost
        ask_coordinator(step);
    }
}

// Who is bound by a vote asks again; others do not wait for an answer that cannot come.
void Transaction::unreached(NodeId node, const Step& step) {
    if (outcome_ != Outcome::undecided) return;
    if (leads(step)) {
        const auto asked = std::ranges::find(asked_, node, &Asked::node);
        if (asked != asked_.end() && asked->open) abort({Reason::node_lost, node}, {}, step);
    } else if (orphaned_ && awaits_end() && !awaits_outcome()) {
        conclude_lost(step);
    }
}

void Transaction::deadline_passed(const Step& step) {
    if (outcome_ != Outcome::undecided) return;
    expired_ = true;
    const Cause cause{Reason::deadline, step.node.self.node, find_blocking()};
    if (leads(step)) return abort(cause, {}, step);
    const bool is_asked_for = owned_ && committing_;
    if (awaits_outcome() && (is_asked_for || !mutant(Mutant::prepared_gives_up))) {
        if (is_asked_for) step.out.finished(tid_, Outcome::undecided, cause, {});
        return ask_coordinator(step);
    }
    if (awaits_end()) return conclude_lost(step);
    abort(cause, {}, step);
}

// A service that the transaction waits for; 0: none.
ServiceId Transaction::find_blocking() const {
    const auto is_blocking = [](const Service& service) {
        return service.working > 0 || service.question != 0;
    };
    const auto found = std::ranges::find_if(services_, is_blocking);
    return found == services_.end() ? ServiceId{} : found->id;
}

void Transaction::go_on(const Step& step) {
    if (resolved_) return ask_coordinator(step);
    if (outcome_ == Outcome::undecided) {
        const bool has_asked = awaits_outcome() || (orphaned_ && awaits_end() && coordinator_);
        if (!leads(step) && has_asked) ask_coordinator(step);
        return;
    }
    // Who has no log comes back from a crash as somebody else. So long it may be away, and hear.
    std::vector<NodeLife> without_log;
    for (const Debt& debt : owed_)
        if (!debt.node.node.has_log()) without_log.push_back(debt.node);
    if (!without_log.empty() && ++tells_ > step.node.tells_max)
        for (const NodeLife& node : without_log) acknowledged(node, step);
    for (const Debt& debt : owed_) tell_again(debt, step);
    if (!owed_.empty()) step.out.retry_later(tid_);
}

void Transaction::tell_again(const Debt& debt, const Step& step) const {
    step.out.send(debt.node.node, Ended{tid_, outcome_, cause_, debt.node}, outcome_lsn_);
}

// The decision register aborts what it has not heard of. So a voter asks there only when it has
// asked the coordinator in vain.
void Transaction::ask_coordinator(const Step& step) {
    const NodeId decision_register = step.node.decision_register;
    const Inquiry inquiry{tid_, coordinator_, is_prepared(), life_};
    const bool is_own = coordinator_.node == step.node.self.node;  // of an earlier life
    step.out.retry_later(tid_);
    if (deciding_)
        return step.out.send(decision_register, Decide{tid_, coordinator_, debts(step)}, vote_lsn_);
    if (!is_own) step.out.send(coordinator_.node, inquiry, {});
    if (decision_register.value != 0 && is_prepared()) {
        const bool in_vain = unanswered_++ > 0 && !mutant(Mutant::register_not_asked);
        if (is_own || in_vain) step.out.send(decision_register, inquiry, {});
    } else if (is_own) {  // this node had a register then
        need_operator(step);
    }
}

// Nobody can say any more how it ended.
void Transaction::need_operator(const Step& step) {
    if (resolved_) return never_learn_truth(step);
    if (outcome_ != Outcome::undecided) return;
    if (!std::exchange(unknowable_, true))
        step.out.alarm(tid_, "nobody knows any more how it ended: an operator has to decide");
}

void Transaction::reminded(const NodeLife& from, const std::vector<Debt>& owed, const Step& step) {
    if (deciding_) return decided(Outcome::committed, step);
    if (debts_in_ != Place::nowhere) return;  // said twice
    owed_ = owed;
    if (outcome_ != Outcome::committed) ended(from, {tid_, Outcome::committed, {}}, step);
    if (outcome_ != Outcome::committed) return owed_.clear();  // it could not be written down
    debts_in_ = Place::decision_register;
    go_on(step);
}

void Transaction::inquired(const NodeLife& from, const Step& step) {
    const bool is_own = coordinator_.node == step.node.self.node;  // of an earlier life
    if (!leads(step) && !deciding_)
        return step.out.send(
            from.node, Unanswered{tid_, is_own ? Answer::ask_register : Answer::not_mine}, {});
    if (outcome_ != Outcome::undecided)
        return step.out.send(from.node, Ended{tid_, outcome_, cause_}, outcome_lsn_);
    if (std::ranges::find(inquirers_, from) == inquirers_.end()) inquirers_.push_back(from);
    step.out.send(from.node, Unanswered{tid_, Answer::in_progress}, {});
}

void Transaction::unanswered(const NodeLife& from, const Unanswered& message, const Step& step) {
    if (message.answer == Answer::dropped) return peer_lost(from, step);
    const bool has_register = step.node.decision_register.value != 0;
    const bool cannot_know =
        message.answer == Answer::ask_operator || message.answer == Answer::ask_register;
    if (message.answer == Answer::in_progress) unanswered_ = 0;
    if (is_prepared() && step.node.self.node.has_log()) {  // nobody says `forgotten` to it
        const bool is_register = from.node == step.node.decision_register;
        lost_there_ |= cannot_know;
        // A register may know, unless it has not met the coordinator.
        const bool is_last = is_register ? message.answer == Answer::not_mine && lost_there_
                                         : cannot_know && !has_register;
        return is_last ? need_operator(step) : void();
    }
    if (message.answer == Answer::ask_register && is_prepared() && has_register) return;  // it does
    if (message.answer != Answer::forgotten && !cannot_know) return;  // it asks again
    if (resolved_) return never_learn_truth(step);
    if (outcome_ != Outcome::undecided) return;
    if (awaits_end()) return conclude_lost(step);
    // It has been called since it voted and asked: without a new vote nobody commits.
    abort({Reason::unknown, coordinator_.node}, {}, step);
}

}  // namespace cinnabar::commit
