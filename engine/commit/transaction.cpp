#include "commit/transaction.hpp"

#include <algorithm>
#include <utility>

#include "commit/mutant.hpp"

namespace cinnabar::commit {

bool Options::may_miss(const NodeLife& life) const {
    return life.node == self.node && life.incarnation <= restored &&
           !mutant(Mutant::copy_is_believed);
}

std::optional<Answer> Options::who_knows(const NodeLife& coordinator) const {
    if (decision_register.value != 0 && coordinator != self) return Answer::ask_register;
    if (may_miss(coordinator)) return Answer::ask_operator;
    return {};
}

Transaction::Transaction(const Tid& tid, const Options& node)
    : tid_(tid),
      coordinator_(node.can_coordinate ? node.self : NodeLife{}),
      knows_(node.can_coordinate),
      owner_(tid.birth),
      owned_(true),
      life_(node.self) {}

Transaction::Transaction(const CallTag& first)
    : tid_(first.tid),
      coordinator_(first.coordinator),
      owner_(first.tid.birth),
      life_(first.callee) {}

Transaction::Transaction(const HandedOver& message)
    : tid_(message.tid),
      coordinator_(message.coordinator),
      owner_(message.tid.birth),
      life_(message.owner) {}

Transaction::Transaction(const Prepared& record, Lsn lsn)
    : tid_(record.tid),
      coordinator_(record.coordinator),
      owner_(record.tid.birth),
      heard_(record.report.heard),
      stage_(Stage::voted),
      life_(record.report.node),
      serial_(record.report.serial),
      vote_(record.report.vote),
      vote_lsn_(lsn) {
    for (const ServiceId service : record.services)
        services_.push_back({service, ServiceClass::two_phase, Vote::recoverable});
    for (const Edge& edge : record.report.made)
        made_.push_back({.node = edge.node, .calls = edge.calls});
}

Transaction::Transaction(const Decided& record, const Options& node)
    : tid_(record.tid),
      coordinator_(node.self),
      owner_(record.tid.birth),
      outcome_(record.outcome),
      owed_(record.owed),
      debts_in_(Place::log) {}

Transaction::Transaction(const Decide& message, const Options& node, Lsn noted)
    : tid_(message.tid),
      coordinator_(node.self),
      owner_(message.tid.birth),
      vote_lsn_(noted),
      outcome_(Outcome::committed),
      owed_(message.owed),
      debts_in_(Place::decision_register) {}

void Transaction::request_commit(const Step& step) {
    if (!owned_) return step.out.refused(tid_, Refusal::not_owner);
    if (committing_ || outcome_ != Outcome::undecided)
        return step.out.refused(tid_, Refusal::ending);
    if (!idle()) return step.out.refused(tid_, Refusal::calls_open);
    if (doom_) return abort(doom_, {}, step);
    committing_ = true;
    if (leads(step)) return coordinate(step);
    asked_by_ = coordinator_;
    if (stage_ == Stage::voted) stage_ = Stage::working;  // on the reply to who called it back
    go_on_voting(step);
}

void Transaction::request_abort(bool by_owner, const Step& step) {
    const bool is_late = deciding_ || (by_owner && committing_ && !leads(step));
    if (outcome_ != Outcome::undecided || is_late) return step.out.refused(tid_, Refusal::ending);
    if (by_owner && !owned_) return step.out.refused(tid_, Refusal::not_owner);
    if (by_owner) return abort({Reason::requested, step.node.self.node}, {}, step);
    if (is_prepared()) return step.out.refused(tid_, Refusal::ending);
    if (!doom_) doom_ = {Reason::refused, step.node.self.node};
}

// Its part is done: it votes unasked, so that its process may end.
void Transaction::hand_over(const NodeLife& to, const Step& step) {
    if (!owned_) return step.out.refused(tid_, Refusal::not_owner);
    if (committing_ || outcome_ != Outcome::undecided)
        return step.out.refused(tid_, Refusal::ending);
    if (to == step.node.self) return;
    if (!idle()) return step.out.refused(tid_, Refusal::calls_open);
    if (!coordinator_ || !knows_) return step.out.refused(tid_, Refusal::unnamed);
    owned_ = false;
    HandedOver message{tid_, coordinator_, to, former_owners_};
    message.former_owners.push_back(step.node.self);
    if (leads(step)) return handed_over(message, step);
    owner_ = to;
    former_owners_ = message.former_owners;
    reopen(step);  // an earlier vote does not speak of what it has called since
    message.reports = {report(step)};
    step.out.send(coordinator_.node, message, {});
    prepare(coordinator_, {tid_, coordinator_}, step);
}

void Transaction::handed_over(const HandedOver& message, const Step& step) {
    const bool is_late = message.former_owners.size() <= former_owners_.size();
    if (is_late || outcome_ != Outcome::undecided) return;
    owner_ = message.owner;
    former_owners_ = message.former_owners;
    if (leads(step))
        for (const Report& report : message.reports) reports_.merge(report);
    if (owner_ != step.node.self) {  // or it was for an earlier life
        if (leads(step)) step.out.send(owner_.node, message, {});
        return;
    }
    coordinator_ = message.coordinator;  // nobody may have named it here before
    knows_ = owned_ = true;
    asked_by_ = {};  // it votes when it commits
    step.out.handed_over(tid_);
}

// Until a coordinator is named here, anybody who takes part may be that.
bool Transaction::may_say(const NodeLife& from, bool is_insider, const Message& message,
                          const Options& node) const {
    const bool is_register = from.node == node.decision_register;
    if (std::holds_alternative<Decide>(message)) return is_register;
    if (outcome_ != Outcome::undecided && !resolved_) return true;  // no word changes that
    const bool decides =
        is_register || from.node == coordinator_.node || (!coordinator_ && is_insider);
    const bool owns = from == owner_ || has_owned(from);
    if (std::holds_alternative<Prepare>(message)) return decides;
    if (std::holds_alternative<HandedOver>(message)) return decides || owns;
    if (std::holds_alternative<Voted>(message))
        return owns || reports_.find(from.node) != nullptr ||
               std::ranges::find(asked_, from.node, &Asked::node) != asked_.end();
    if (const auto* commit = std::get_if<Commit>(&message))
        return owns || node.who_knows(commit->coordinator);
    if (const auto* ended = std::get_if<Ended>(&message))
        return decides || (ended->outcome == Outcome::aborted && (owns || was_called_by(from)));
    if (const auto* unanswered = std::get_if<Unanswered>(&message))
        return unanswered->answer == Answer::dropped ? was_called_by(from) : decides;
    return true;  // it asks, or acknowledges for itself
}

Report Transaction::counts() const {
    Report report{.node = life_, .serial = serial_, .vote = vote_, .cause = doom_};
    if (doom_ && !is_prepared()) report.vote = Vote::abort;
    report.heard = heard_;
    for (const Callee& callee : made_)
        if (!callee.calls.empty()) report.made.push_back({callee.node, callee.calls});
    return report;
}

Report Transaction::report(const Step& step) {
    if (stage_ != Stage::voted) serial_ = ++step.serial;  // each says something else until then
    Report report = counts();
    const auto is_told = [](const Service& service) {
        return service.role != ServiceClass::stateless && service.role != ServiceClass::two_phase;
    };
    // Who has owned it must know it until the end: it might take it for its own again.
    const bool was_owner = !owned_ && has_owned(step.node.self);
    // And only this node knows whom it has called.
    const bool has_called = !report.made.empty() && !mutant(Mutant::caller_released);
    report.told = std::ranges::any_of(services_, is_told) || has_called || was_owner;
    report.released = outcome_ == Outcome::aborted ||
                      (vote_ == Vote::read_only && !report.told && !owned_ && !leads(step));
    return report;
}

// What others are to know of this node, and what it knows of others. Whoever passes it on need not
// keep it.
std::vector<Report> Transaction::pass_reports(const Step& step) {
    std::vector<Report> reports(reports_.begin(), reports_.end());
    reports_ = {};
    reports.push_back(report(step));
    return reports;
}

}  // namespace cinnabar::commit
