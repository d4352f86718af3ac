// The coordinator: asks for the votes that are missing, and decides.
#include <algorithm>
#include <span>
#include <utility>

#include "commit/mutant.hpp"
#include "commit/transaction.hpp"

namespace cinnabar::commit {

void Transaction::commit_requested(const NodeLife& from, const Commit& message, const Step& step) {
    if (outcome_ != Outcome::undecided || deciding_) return;  // said twice
    // Said to an earlier life, which may have committed it, and be bound as the others are.
    if (const auto who = step.node.who_knows(message.coordinator))
        return step.out.send(from.node, Unanswered{tid_, *who}, {});
    if (from != owner_ || (coordinator_ && coordinator_ != message.coordinator))
        return step.out.alarm(tid_, "asked to commit by somebody who may not");
    coordinator_ = message.coordinator;  // the call that named it may not have come here
    if (!leads(step)) {  // an earlier life should coordinate, and has lost what it knew
        const Cause cause{Reason::unknown, step.node.self.node};
        step.out.send(from.node, Ended{tid_, Outcome::aborted, cause}, {});
        for (const Report& report : message.reports) reports_.merge(report);
        return abort(cause, from, step);
    }
    if (std::exchange(committing_, true)) return voted(from, {tid_, message.reports}, step);
    for (const Report& report : message.reports) reports_.merge(report);
    if (doom_) return abort(doom_, {}, step);
    coordinate(step);
}

void Transaction::voted(const NodeLife& from, const Voted& message, const Step& step) {
    for (const Report& report : message.reports) reports_.merge(report);
    const auto asked = std::ranges::find(asked_, from.node, &Asked::node);
    if (asked != asked_.end()) asked->open = false;
    if (outcome_ == Outcome::undecided && committing_ && leads(step)) coordinate(step);
}

void Transaction::coordinate(const Step& step) {
    if (doom_) return abort(doom_, {}, step);
    const std::span<const NodeLife> former_owners(former_owners_);
    const Settlement settlement =
        settle(owner_, reports_,
               mutant(Mutant::former_owner_forgotten) ? former_owners.first(0) : former_owners);
    if (settlement.abort) return abort(settlement.abort, {}, step);
    if (settlement.settled()) return decide_commit(step);
    bool ask_here = false;
    for (const NodeLife& node : settlement.ask) {
        auto asked = std::ranges::find(asked_, node.node, &Asked::node);
        if (asked == asked_.end()) asked = asked_.insert(asked_.end(), {node.node});
        if (asked->open) continue;
        if (++asked->rounds > step.node.rounds_max)
            return abort({Reason::unsettled, node.node}, {}, step);
        asked->open = true;
        if (node == step.node.self)
            ask_here = true;
        else
            step.out.send(node.node, Prepare{tid_, coordinator_}, {});
    }
    if (!ask_here) return;
    asked_by_ = step.node.self;
    if (stage_ == Stage::voted) stage_ = Stage::working;  // its vote went to who called it
    go_on_voting(step);
}

// Who is owed the outcome when it commits.
std::vector<Debt> Transaction::debts(const Step& step) const {
    std::vector<Debt> debts;
    for (const Report& report : reports_) {
        if (report.node == step.node.self) continue;
        const bool is_recoverable = report.vote == Vote::recoverable;
        if (is_recoverable || report.vote == Vote::volatile_state || report.node == owner_)
            debts.push_back({report.node, is_recoverable});
    }
    return debts;
}

void Transaction::decide_commit(const Step& step) {
    // Reports come by way of others; of its own vote this node knows better.
    const Report* own = reports_.find(step.node.self.node);
    if (has_role(ServiceClass::two_phase) && (stage_ != Stage::voted || !own || own->vote != vote_))
        return abort({Reason::unsettled, step.node.self.node}, {}, step);
    const bool must_record = std::ranges::any_of(reports_, [&](const Report& report) {
        return report.vote == Vote::recoverable ||
               (report.vote == Vote::volatile_state && report.node != step.node.self);
    });
    if (must_record) {
        // Without a coordinator nobody could answer for the outcome later.
        if (!coordinator_) return abort({Reason::no_coordinator, step.node.self.node}, {}, step);
        if (step.node.decision_register.value != 0 && !debts(step).empty())
            return have_it_decided(step);
        if (!write_outcome(Outcome::committed, step))
            return abort({Reason::log_full, step.node.self.node}, {}, step);
    }
    tell_commit(step);
}

// False: the log is full.
bool Transaction::write_outcome(Outcome outcome, const Step& step) {
    const std::vector<Debt> owed =
        outcome == Outcome::committed ? debts(step) : std::vector<Debt>{};
    const std::optional<Lsn> lsn = step.out.append(Decided{tid_, outcome, owed});
    if (!lsn) return false;
    if (!mutant(Mutant::outcome_told_early)) {
        outcome_lsn_ = *lsn;
        step.out.force(*lsn);
    }
    if (!owed.empty()) debts_in_ = Place::log;
    return true;
}

void Transaction::tell_commit(const Step& step) {
    owed_ = debts(step);
    conclude(Outcome::committed, {}, step);
    if (outcome_ == Outcome::undecided) return owed_.clear();  // it could not be written down
    for (const Report& report : reports_) {
        const bool is_owed = std::ranges::find(owed_, report.node, &Debt::node) != owed_.end();
        if (report.node != step.node.self && (is_owed || report.told))
            step.out.send(report.node.node, Ended{tid_, Outcome::committed, {}, report.node},
                          outcome_lsn_);
    }
    if (owed_.empty()) return forget_debts(step);
    step.out.retry_later(tid_);
}

// From here on this node is bound as the others are, and has to hear the outcome.
void Transaction::have_it_decided(const Step& step) {
    if (vote_ == Vote::recoverable && !write_vote(step))
        return abort({Reason::log_full, step.node.self.node}, {}, step);
    deciding_ = true;
    ask_coordinator(step);
    if (mutant(Mutant::told_undecided)) decided(Outcome::committed, step);
}

void Transaction::decided(Outcome outcome, const Step& step) {
    deciding_ = false;
    if (outcome == Outcome::committed) {
        debts_in_ = Place::decision_register;
        tell_commit(step);
    } else {  // somebody who was bound has given this node up
        abort({Reason::node_lost, step.node.self.node}, {}, step);
    }
    deciding_ = outcome_ == Outcome::undecided;  // it could not be written down: it asks again
}

}  // namespace cinnabar::commit
