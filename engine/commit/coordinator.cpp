#include "commit/coordinator.hpp"

#include <algorithm>
#include <span>

#include "base/check.hpp"
#include "commit/mutant.hpp"

namespace cinnabar::commit {

namespace {

void resend_outcome(const Debt& ack, const Decision& decision, const Step& step) {
    step.out.send(ack.node.node, Ended{step.tid, decision.outcome, decision.cause, ack.node},
                  decision.lsn);
}

}  // namespace

Coordinator::Poll Coordinator::poll(const Roles& roles, const Reports& reports, const Step& step) {
    CNB_CHECK(roles.is_coordinator(step.node.self) && roles.is_committing());
    CNB_CHECK(!awaits_register_);
    const std::span<const NodeLife> former_owners = mutant(Mutant::former_owner_forgotten)
                                                        ? std::span<const NodeLife>{}
                                                        : roles.former_owners();
    const Settlement settlement = settle(roles.owner(), reports, former_owners);
    if (settlement.abort) return {.abort = settlement.abort};
    Poll poll{.can_commit = settlement.settled()};
    for (const NodeLife& node : settlement.ask) {
        auto request = std::ranges::find(requests_, node.node, &Request::node);
        if (request == requests_.end()) request = requests_.push_back({node.node});
        if (request->outstanding) continue;
        if (++request->rounds > step.node.rounds_max)
            return {.abort = {Reason::unsettled, node.node}};
        request->outstanding = true;
        if (node == step.node.self)
            poll.needs_own_vote = true;
        else
            step.out.send(node.node, Prepare{step.tid, roles.coordinator()}, {});
    }
    return poll;
}

void Coordinator::on_vote(NodeId from) {
    const auto request = std::ranges::find(requests_, from, &Request::node);
    if (request != requests_.end()) request->outstanding = false;
}

bool Coordinator::has_asked(NodeId node) const {
    return std::ranges::find(requests_, node, &Request::node) != requests_.end();
}

bool Coordinator::has_asked_other_than(NodeId self) const {
    return std::ranges::any_of(requests_, [&](const Request& one) { return one.node != self; });
}

bool Coordinator::awaits_vote(NodeId node) const {
    const auto request = std::ranges::find(requests_, node, &Request::node);
    return request != requests_.end() && request->outstanding;
}

std::vector<NodeId> Coordinator::awaited_votes() const {
    std::vector<NodeId> nodes;
    for (const Request& request : requests_)
        if (request.outstanding) nodes.push_back(request.node);
    return nodes;
}

void Coordinator::answer_inquiry(const NodeLife& from, const Decision& decision, const Step& step) {
    const bool must_wait =
        (is_withheld_ && !awaits_ack(from)) ||
        (applies_.holds_back(from.node) && !mutant(Mutant::owner_answered_early));
    if (decision.outcome != Outcome::undecided && !must_wait)
        return step.out.send(from.node, Ended{step.tid, decision.outcome, decision.cause},
                             decision.lsn);
    if (std::ranges::find(inquirers_, from) == inquirers_.end()) inquirers_.push_back(from);
    step.out.send(from.node, Unanswered{step.tid, Answer::in_progress}, {});
}

// This node's own volatile state does not outlive a crash, so it needs no record.
bool Coordinator::must_be_durable(const Reports& reports, const NodeLife& self) {
    return std::ranges::any_of(reports, [&](const Report& report) {
        return report.vote == Vote::recoverable ||
               (report.vote == Vote::volatile_state && report.node != self);
    });
}

bool Coordinator::are_all_readers(const Reports& reports) {
    return mutant(Mutant::any_reader_suffices)
               ? std::ranges::any_of(reports, &Report::only_locks)
               : std::ranges::all_of(reports, &Report::is_of_reader);
}

Debts Coordinator::required_acks(const Reports& reports, const NodeLife& owner,
                                 const NodeLife& self) {
    Debts acks;
    for (const Report& report : reports) {
        if (report.node == self) continue;
        const bool is_recoverable = report.vote == Vote::recoverable;
        if (is_recoverable || report.vote == Vote::volatile_state || report.node == owner)
            acks.push_back({report.node, is_recoverable});
    }
    return acks;
}

std::optional<Lsn> Coordinator::log_decision(Outcome outcome, const Debts& acks, const Step& step) {
    CNB_CHECK(outcome == Outcome::committed || acks.empty());
    const std::optional<Lsn> lsn = step.out.append(Decided{step.tid, outcome, acks});
    if (!lsn) return {};
    if (!acks.empty()) store_ = Store::log;
    if (mutant(Mutant::outcome_told_early)) return Lsn{};
    step.out.force(*lsn);
    return lsn;
}

void Coordinator::begin_register_wait() {
    CNB_CHECK(!awaits_register_);
    awaits_register_ = true;
}

void Coordinator::end_register_wait() {
    CNB_CHECK(awaits_register_);
    awaits_register_ = false;
}

// With a register, no abort is presumed for an earlier incarnation.
void Coordinator::withhold_if_unlogged(const Reports& reports, const NodeLife& owner,
                                       const Step& step) {
    if (is_stored() || owner == step.node.self || step.node.has_register()) return;
    is_withheld_ =
        !mutant(Mutant::owner_not_told_first) &&
        std::ranges::any_of(reports, [&](const Report& report) {
            return report.node != owner && (report.told || report.vote == Vote::volatile_state);
        });
}

// A node that only notifies one-phase services is told once, and does not acknowledge.
void Coordinator::announce_commit(const Reports& reports, Lsn decision, Lsn own_record,
                                  const Step& step) {
    CNB_CHECK(!awaits_register_);
    for (const Report& report : reports) {
        const bool is_due = awaits_ack(report.node) || (report.told && !is_withheld_);
        const NodeId to = report.node.node;
        if (report.node != step.node.self && is_due && !applies_.holds_back(to))
            step.out.send(to,
                          Ended{step.tid, Outcome::committed, {}, report.node, applies_.awaits(to)},
                          decision);
    }
    if (pending_acks_.empty()) return forget(own_record, step);
    step.out.retry_later(step.tid);
}

void Coordinator::release_owner(Lsn decision, const Step& step) {
    const NodeLife owner = applies_.end();
    if (owner == step.node.self) return step.out.visible(step.tid);
    step.out.send(owner.node, Ended{step.tid, Outcome::committed, {}, owner}, decision);
}

bool Coordinator::end_withholding(const Reports& reports, const NodeLife& owner, Lsn decision,
                                  const Step& step) {
    if (!is_withheld_) return true;
    if (!pending_acks_.empty() && !is_stored()) return false;
    is_withheld_ = false;
    for (const Report& report : reports)
        if (report.told && report.node != step.node.self && report.node != owner)
            step.out.send(report.node.node, Ended{step.tid, Outcome::committed, {}, report.node},
                          decision);
    return true;
}

// Every node passes an abort on to its callees, because it always has a session with them. The
// coordinator and the owner, which every node believes, also notify all other nodes they know of.
void Coordinator::announce_abort(const Roles& roles, const CallTracker& calls,
                                 const Decision& decision, const NodeLife& source,
                                 const Step& step) const {
    CNB_CHECK(decision.outcome == Outcome::aborted);
    const NodeLife& self = step.node.self;
    std::vector<NodeLife> notified;
    const auto notify = [&](const NodeLife& node) {
        if (node.node == self.node || node.node == source.node) return;
        if (calls.has_released(node.node)) return;
        if (std::ranges::find(notified, node) != notified.end()) return;
        notified.push_back(node);
        step.out.send(node.node, Ended{step.tid, decision.outcome, decision.cause}, decision.lsn);
    };
    calls.for_each_callee(notify);
    if (!roles.is_owned_here() && roles.coordinator().node != self.node) return;
    for (const NodeLife& inquirer : inquirers_) notify(inquirer);
    for (const Report& report : calls.reports()) {
        notify(report.node);
        for (const Edge& edge : report.made) notify(edge.node);
    }
    // Former owners have sent reports, but the present one may not have.
    if (roles.is_coordinator(self) && !awaits_register_) notify(roles.owner());
    // An owner by hand-over may never have called the coordinator.
    if (!source && roles.is_owned_here() && !roles.former_owners().empty())
        notify(roles.coordinator());
}

bool Coordinator::on_ack(const NodeLife& from, Lsn own_record, const Step& step) {
    if (mutant(Mutant::debts_forgotten))
        pending_acks_ = {pending_acks_.empty() ? Debt{from} : pending_acks_.front()};
    if (!remove_pending_ack(from.node) || !pending_acks_.empty()) return false;
    forget(own_record, step);
    return true;
}

void Coordinator::resend(const Decision& decision, const Step& step) const {
    for (const Debt& ack : pending_acks_)
        if (!applies_.holds_back(ack.node.node)) resend_outcome(ack, decision, step);
    if (!pending_acks_.empty()) step.out.retry_later(step.tid);
}

void Coordinator::resend_to(NodeId node, const Decision& decision, const Step& step) const {
    for (const Debt& ack : pending_acks_)
        if (ack.node.node == node && !applies_.holds_back(node))
            resend_outcome(ack, decision, step);
}

// A node without a log restarts under a new id, so its acknowledgement may never come.
Debts Coordinator::count_retry(const Options& node) {
    Debts without_log;
    for (const Debt& ack : pending_acks_)
        if (!ack.node.node.has_log()) without_log.push_back(ack);
    if (!without_log.empty() && ++retries_ <= node.tells_max) without_log.clear();
    return without_log;
}

bool Coordinator::has_lost_volatile_state(const NodeLife& peer) const {
    return std::ranges::any_of(pending_acks_, [&](const Debt& ack) {
        return ack.node.node == peer.node && ack.node.incarnation < peer.incarnation &&
               !ack.recoverable;
    });
}

// The shorter list is logged, so that a restart does not wait for the node again. A full log is
// tolerated: the write-off has its own record, and at worst a restart resends the outcome.
bool Coordinator::write_off(NodeId node, Outcome outcome, Lsn own_record, const Step& step) {
    if (!remove_pending_ack(node)) return false;
    keep_in_register_for(node);
    if (pending_acks_.empty())
        forget(own_record, step);
    else if (store_ == Store::log)
        step.out.append(Decided{step.tid, outcome, pending_acks_});
    return true;
}

void Coordinator::write_off_all(Lsn own_record, const Step& step) {
    for (const Debt& ack : pending_acks_) keep_in_register_for(ack.node.node);
    pending_acks_.clear();
    forget(own_record, step);
}

// A register knows of no write-off, and would tell the node "aborted" if it returned. A node
// without a log does not believe that answer.
void Coordinator::keep_in_register_for(NodeId node) {
    if (store_ == Store::decision_register && node.has_log()) store_ = Store::register_for_good;
}

bool Coordinator::awaits_ack(const NodeLife& node) const {
    return std::ranges::find(pending_acks_, node, &Debt::node) != pending_acks_.end();
}

bool Coordinator::remove_pending_ack(NodeId node) {
    return pending_acks_.erase_if([&](const Debt& ack) { return ack.node.node == node; }) > 0;
}

// After this an inquiry is answered with a presumed abort, so no node may still need the outcome.
void Coordinator::forget(Lsn own_record, const Step& step) {
    CNB_CHECK(pending_acks_.empty(), {"pending", pending_acks_.size()});
    applies_.remove_all();
    const Store store = std::exchange(store_, Store::none);
    if (store == Store::log) step.out.append(Forgotten{step.tid});
    if (store == Store::decision_register)
        step.out.send(step.node.decision_register, Acknowledged{step.tid}, own_record);
}

}  // namespace cinnabar::commit
