#include "commit/transaction.hpp"

#include <algorithm>
#include <optional>
#include <utility>

#include "commit/mutant.hpp"

namespace cinnabar::commit {

Transaction::Transaction(const Tid& tid, const Options& node, const CallTracker* calls)
    : tid_(tid),
      parts_{.roles = Roles(node), .calls = calls != nullptr ? *calls : CallTracker(node.self)} {}

Transaction::Transaction(const Tid& tid, const NodeLife& coordinator, const NodeLife& self)
    : tid_(tid), parts_{.roles = Roles(tid.birth, coordinator), .calls = CallTracker(self)} {}

Transaction::Transaction(const Prepared& record, Lsn lsn)
    : tid_(record.tid),
      parts_{.roles = Roles(record.tid.birth, record.coordinator),
             .calls = CallTracker(record.report),
             .services = Enlistments(record.services),
             .participant = Participant(record.report.vote, record.report.serial, lsn)} {}

Transaction::Transaction(const Resolved& record, Lsn lsn)
    : tid_(record.tid),
      parts_{.roles = Roles(record.tid.birth, record.coordinator),
             .calls = CallTracker(record.voter),
             .participant = Participant(Vote::recoverable, 0, lsn)},
      resolution_(record) {}

Transaction::Transaction(const Tid& tid, Outcome outcome, Coordinator coordinator,
                         const Options& node, Lsn own_record)
    : tid_(tid),
      parts_{.roles = Roles(tid.birth, node.self),
             .participant = Participant(own_record),
             .coordinator = std::move(coordinator)},
      resolution_(outcome) {}

// --- The owner ----------------------------------------------------------------------------------

void Transaction::request_commit(const Turn& step) {
    if (!parts_.roles.is_owned_here()) return step.refuse(Refusal::not_owner);
    if (parts_.roles.is_committing() || is_decided()) return step.refuse(Refusal::ending);
    if (!parts_.is_idle()) return step.refuse(Refusal::calls_open);
    if (parts_.participant.doom()) return resolution_.abort(parts_.participant.doom(), step);
    parts_.roles.begin_commit(step.node.early_return);
    if (parts_.decides(step)) return coordinate(step);
    parts_.participant.request_new_vote(coordinator());
    advance(step);
}

// The owner's request aborts the transaction. Any other request only dooms it.
void Transaction::request_abort(bool by_owner, const Cause& cause, const Turn& step) {
    const bool is_late = parts_.coordinator.awaits_register() ||
                         (by_owner && parts_.roles.is_committing() && !parts_.decides(step));
    if (is_decided() || is_late) return step.refuse(Refusal::ending);
    if (by_owner && !parts_.roles.is_owned_here()) return step.refuse(Refusal::not_owner);
    if (by_owner) return resolution_.abort(step.here(Reason::requested), step);
    if (is_prepared()) return step.refuse(Refusal::ending);
    parts_.participant.veto(cause ? cause : step.here(Reason::refused));
}

// The former owner votes without being asked, so that its process may exit.
void Transaction::hand_over(const NodeLife& to, const Turn& step) {
    if (!parts_.roles.is_owned_here()) return step.refuse(Refusal::not_owner);
    if (parts_.roles.is_committing() || is_decided()) return step.refuse(Refusal::ending);
    if (to == step.node.self) return;
    if (!parts_.is_idle()) return step.refuse(Refusal::calls_open);
    if (!parts_.roles.has_confirmed_coordinator()) return step.refuse(Refusal::unnamed);
    HandedOver message = parts_.roles.hand_over(to, step);
    if (parts_.decides(step)) return step.out.send(to.node, std::move(message), {});
    parts_.participant.withdraw_vote(step);  // An earlier vote does not cover the calls made since.
    parts_.release_replies(false, outcome(), step);
    message.reports = {parts_.make_report(outcome(), step)};
    step.out.send(coordinator().node, std::move(message), {});
    parts_.participant.request_vote(coordinator());
    advance(step);
}

void Transaction::on_hand_over(const HandedOver& message, const Turn& step) {
    const bool is_coordinator = parts_.decides(step);
    if (outcome() == Outcome::aborted && message.owner == step.node.self && !is_coordinator) {
        // This node may have refused the call that named it the coordinator.
        if (message.coordinator.node == step.node.self.node) return;
        return step.out.send(message.coordinator.node,
                             Ended{tid_, Outcome::aborted, step.here(Reason::unknown)}, {});
    }
    if (is_decided() || !parts_.roles.on_hand_over(message, step.node.self)) return;
    if (is_coordinator) {
        parts_.calls.merge_reports(message.reports);
        announce_hand_over(message, step);
    } else {
        parts_.roles.adopt_coordinator(message.coordinator);
    }
    if (owner() == step.node.self) {
        parts_.participant.take_requester();  // The owner votes when it requests commit.
        step.out.handed_over(tid_);
    } else if (is_coordinator) {
        step.out.send(owner().node, message, {});
    }
}

// The former owner's callees would abort when it exits, unless they have voted. From this message
// on they have a session with the coordinator, and depend on that instead.
void Transaction::announce_hand_over(HandedOver message, const Turn& step) const {
    const Report* former = parts_.calls.reports().find(message.former_owners.back().node);
    if (former == nullptr) return;
    message.reports.clear();
    for (const Edge& callee : former->made)
        if (callee.node.node != step.node.self.node && callee.node.node != owner().node)
            step.out.send(callee.node.node, message, {});
}

// --- Calls --------------------------------------------------------------------------------------

// Work can come from a handler, from a service that is voting, or from the owner before it has
// requested commit.
bool Transaction::may_work() const {
    return !is_decided() && !resolution_.has_expired() &&
           (parts_.services.running_handlers() > 0 ||
            parts_.participant.stage() == Participant::Stage::voting ||
            (parts_.roles.is_owned_here() && !parts_.roles.is_committing()));
}

void Transaction::admit(ServiceId service, ServiceClass role, const Turn& step) {
    if (parts_.participant.is_invalidated_by_work()) {
        parts_.participant.withdraw_vote(step);
        parts_.release_replies(false, outcome(), step);
    }
    parts_.services.enter(service, role);
}

void Transaction::enter(ServiceId service, ServiceClass role, const Turn& step) {
    if (!may_work()) return step.refuse(Refusal::ending);
    admit(service, role, step);
}

void Transaction::leave(ServiceId service, const Turn& step) {
    parts_.services.leave(service);
    advance(step);
}

void Transaction::make_call(const NodeLife& callee, bool can_coordinate, const Turn& step) {
    if (!may_work()) return step.refuse(Refusal::ending);
    const std::optional<uint32_t> number = parts_.calls.begin_call(callee);
    if (!number) {
        parts_.participant.veto({Reason::restarted, callee.node});
        return step.refuse(Refusal::restarted);
    }
    // A node that has asked others to vote is already acting as the coordinator.
    const bool is_eligible =
        can_coordinate && !parts_.coordinator.has_asked_other_than(step.node.self.node);
    step.out.tagged({tid_, step.node.self, callee, *number,
                     parts_.roles.coordinator_for_call(callee, is_eligible)});
}

void Transaction::on_call_returned(const NodeLife& callee, uint32_t number, const ReplyTag* reply,
                                   const Turn& step) {
    if (!parts_.calls.end_call(callee, number, reply)) return;
    if (reply != nullptr) {
        parts_.roles.on_reply(callee);
        if (!is_prepared()) parts_.participant.veto(reply->doom);
    }
    advance(step);
}

void Transaction::on_call(const CallTag& tag, ServiceId service, ServiceClass role,
                          const Turn& step) {
    if (is_decided() || resolution_.has_expired() || parts_.coordinator.awaits_register())
        return step.refuse(Refusal::ending);
    if (parts_.calls.incarnation() != step.node.self) return step.refuse(Refusal::restarted);
    if (!parts_.roles.adopt_coordinator(tag.coordinator) && tag.coordinator) {
        step.alarm("a call names a different coordinator");
        return step.refuse(Refusal::unknown);
    }
    if (!parts_.calls.receive_call(tag.caller, tag.number)) return step.refuse(Refusal::duplicate);
    admit(service, role, step);
    step.out.admitted(tag);
}

void Transaction::on_handler_left(const CallTag& tag, ServiceId service, EarlyVote early,
                                  bool reaches_coordinator, const Turn& step) {
    parts_.services.leave(service);
    parts_.cut_off |= !coordinator() || !reaches_coordinator;
    // A vote that involves no two-phase service always rides on the reply. Any other vote may
    // prepare the node, and so needs a coordinator.
    const bool is_allowed =
        early == EarlyVote::always || (early == EarlyVote::leaf && !parts_.calls.has_callees());
    const bool can_ride = !parts_.services.has_two_phase() || (is_allowed && coordinator());
    if (is_decided())
        step.out.reply(tag, {.doom = cause()}, {});
    else if (parts_.decides(step))
        step.out.reply(tag, {.doom = parts_.participant.doom()},
                       {});  // The coordinator keeps its reports.
    else if (can_ride && parts_.is_idle() && !parts_.participant.requester() &&
             !parts_.participant.doom())
        parts_.participant.begin_early_vote(tag, parts_.services, step);
    else
        step.out.reply(
            tag,
            {.doom = parts_.participant.doom(), .reports = parts_.pass_reports(outcome(), step)},
            {});
    advance(step);
}

// --- The vote of this node ----------------------------------------------------------------------

void Transaction::on_prepare(const NodeLife& from, const Prepare& message, const Turn& step) {
    if (outcome() == Outcome::committed && !is_resolved()) return;  // The request is a duplicate.
    if (is_decided()) {  // This node has given up, and is still notifying its services.
        const Cause why = cause() ? cause() : step.here(Reason::refused);
        const Report refusal{step.node.self, ++step.serial, Vote::abort, true, false, false, why};
        return step.out.send(from.node, Voted{tid_, {refusal}}, {});
    }
    if (!parts_.roles.adopt_coordinator(message.coordinator))
        return step.alarm("received a prepare request from a different coordinator");
    parts_.participant.request_vote(from);
    if (parts_.participant.has_voted()) return send_vote(step);
    advance(step);
}

void Transaction::on_service_vote(ServiceId service, uint32_t question, const ServiceVote& answer,
                                  const Turn& step) {
    if (!parts_.services.is_asked(service, question)) return;  // Only the first answer counts.
    parts_.participant.on_service_vote(service, answer, parts_.services, step);
    advance(step);
}

// Continues whatever was waiting for a handler, a call or a service: the vote, or the end.
void Transaction::advance(const Turn& step) {
    if (is_decided()) return resolution_.finish(step);
    if (!parts_.is_idle() || !parts_.participant.collect_votes(parts_.services, step)) return;
    parts_.participant.cast_vote(parts_.services, step);
    if (!parts_.participant.has_voted()) {  // A service was not ready to vote early.
        parts_.release_replies(false, outcome(), step);
        return advance(step);
    }
    // The coordinator needs no prepare record, since its commit record goes into the same log.
    if (is_prepared() && !parts_.decides(step)) {
        if (!coordinator())
            parts_.participant.fail_to_prepare(Reason::no_coordinator, step);
        else if (!parts_.log_prepare(step))
            parts_.participant.fail_to_prepare(Reason::log_full, step);
    }
    send_vote(step);
}

void Transaction::send_vote(const Turn& step) {
    const Report own = parts_.make_report(outcome(), step);
    const bool is_abort = parts_.participant.vote() == Vote::abort;
    parts_.release_replies(own.released, outcome(), step);
    const NodeLife requester = parts_.participant.take_requester();
    if (!requester) {
        resolution_.set_released(own.released);
    } else if (parts_.decides(step)) {
        on_reports(step.node.self, {&own, 1}, step);
    } else if (parts_.roles.is_owned_here()) {  // The owner's vote is its request to commit.
        if (is_abort) return resolution_.abort(parts_.participant.doom(), step);
        step.out.send(coordinator().node,
                      Commit{tid_, coordinator(), parts_.pass_reports(outcome(), step),
                             parts_.roles.returns_early()},
                      parts_.participant.lsn());
    } else {
        resolution_.set_released(own.released);
        if (is_abort && mutant(Mutant::abort_not_passed_on))
            resolution_.conclude(Outcome::aborted, parts_.participant.doom(), step);
        else if (is_abort)
            resolution_.abort(parts_.participant.doom(), step, requester);
        step.out.send(requester.node, Voted{tid_, parts_.pass_reports(outcome(), step)},
                      parts_.participant.lsn());
    }
}

// --- The decision -------------------------------------------------------------------------------

void Transaction::on_commit_request(const NodeLife& from, const Commit& message, const Turn& step) {
    if (is_decided() || parts_.coordinator.awaits_register())
        return;  // The request is a duplicate.
    // The request may be for an earlier incarnation, which may have committed.
    if (const std::optional<Answer> answer = step.node.who_knows(message.coordinator))
        return step.out.send(from.node, Unanswered{tid_, *answer}, {});
    if (from != owner() || !parts_.roles.adopt_coordinator(message.coordinator))
        return step.alarm(
            "commit was requested by a node that is not the owner, or for a different coordinator");
    parts_.calls.merge_reports(message.reports);
    if (!parts_.decides(
            step)) {  // The coordinator was an earlier incarnation, and its state is lost.
        const Cause unknown = step.here(Reason::unknown);
        step.out.send(from.node, Ended{tid_, Outcome::aborted, unknown}, {});
        return resolution_.abort(unknown, step, from);
    }
    // The owner's node also sends this message when it is asked to vote again.
    if (parts_.roles.is_committing()) parts_.coordinator.on_vote(from.node);
    parts_.roles.begin_commit(message.early_return);
    coordinate(step);
}

void Transaction::on_reports(const NodeLife& from, std::span<const Report> reports,
                             const Turn& step) {
    parts_.calls.merge_reports(reports);
    parts_.coordinator.on_vote(from.node);
    if (from != step.node.self && parts_.roles.is_former_owner(from) && !is_decided())
        step.out.send(from.node, Unanswered{tid_, Answer::detached}, {});
    if (!is_decided() && parts_.roles.is_committing() && parts_.decides(step)) coordinate(step);
}

void Transaction::coordinate(const Turn& step) {
    if (parts_.participant.doom()) return resolution_.abort(parts_.participant.doom(), step);
    const Coordinator::Poll poll =
        parts_.coordinator.poll(parts_.roles, parts_.calls.reports(), step);
    if (poll.abort) return resolution_.abort(poll.abort, step);
    if (poll.can_commit) return decide_commit(step);
    if (!poll.needs_own_vote) return;
    parts_.participant.request_new_vote(step.node.self);
    advance(step);
}

void Transaction::decide_commit(const Turn& step) {
    // This node's report may have come back through other nodes, and may be out of date.
    const Report* own = parts_.calls.reports().find(step.node.self.node);
    const bool is_current =
        parts_.participant.has_voted() && own != nullptr && own->vote == parts_.participant.vote();
    if (parts_.services.has_two_phase() && !is_current)
        return resolution_.abort(step.here(Reason::unsettled), step);
    if (!Coordinator::must_be_durable(parts_.calls.reports(), step.node.self))
        return resolution_.commit(step);
    // Without a named coordinator, no node could answer an inquiry later.
    if (!coordinator()) return resolution_.abort(step.here(Reason::no_coordinator), step);
    // For a remote owner, that commit would be withheld, and the readers would keep their locks.
    if (parts_.roles.is_owned_here() && parts_.services.has_only_readers() &&
        Coordinator::are_all_readers(parts_.calls.reports()))
        return resolution_.commit(step);
    if (!step.node.has_register() || parts_.required_acks(step).empty()) {
        if (resolution_.log_decision(Outcome::committed, step)) return resolution_.commit(step);
        return resolution_.abort(step.here(Reason::log_full), step);
    }
    // The register decides, so this node prepares like any other participant.
    if (!parts_.log_prepare(step)) return resolution_.abort(step.here(Reason::log_full), step);
    parts_.coordinator.begin_register_wait();
    resolution_.request_outcome(step);
    if (mutant(Mutant::told_undecided)) resolution_.on_register_decision(Outcome::committed, step);
}

}  // namespace cinnabar::commit
