#include "commit/resolution.hpp"

#include <algorithm>
#include <optional>
#include <string>

#include "commit/mutant.hpp"

namespace cinnabar::commit {

// --- The decision -------------------------------------------------------------------------------

// Returns false if the log is full.
bool Resolution::log_decision(Outcome outcome, const Turn& step) {
    const std::optional<Lsn> lsn = step.parts.coordinator.log_decision(
        outcome, outcome == Outcome::committed ? step.parts.required_acks(step) : Debts{}, step);
    if (lsn) decision_.lsn = *lsn;
    return lsn.has_value();
}

void Resolution::on_register_decision(Outcome outcome, const Turn& step) {
    Parts& parts = step.parts;
    parts.coordinator.end_register_wait();
    if (outcome == Outcome::committed) {
        parts.coordinator.on_stored_in_register();
        commit(step);
    } else {  // A prepared participant gave up on this node and reached the register first.
        abort(step.here(Reason::node_lost), step);
    }
    if (!is_decided())
        parts.coordinator.begin_register_wait();  // The log is full: ask again later.
}

// --- The outcome --------------------------------------------------------------------------------

// The pending acknowledgements are set first, because they keep the transaction from being over.
void Resolution::commit(const Turn& step) {
    Parts& parts = step.parts;
    parts.coordinator.expect_acks(parts.required_acks(step));
    parts.coordinator.withhold_if_unlogged(parts.calls.reports(), parts.roles.owner(), step);
    conclude(Outcome::committed, {}, step);
    if (!is_decided()) return parts.coordinator.expect_acks({});
    if (!parts.roles.returns_early())
        parts.coordinator.applies().begin(parts.calls.reports(), parts.roles.owner(),
                                          step.node.self);
    parts.coordinator.announce_commit(parts.calls.reports(), decision_.lsn, parts.participant.lsn(),
                                      step);
}

// The owner has not acknowledged in time. If the log is full, the next retry tries again.
void Resolution::log_withheld_commit(const Turn& step) {
    if (step.parts.coordinator.is_withheld() && log_decision(Outcome::committed, step))
        finish(step);
}

// `source` is the node that reported the abort, or is gone. It is empty if this node aborts on its
// own, which the coordinator, the owner and a node that is not prepared may do.
void Resolution::abort(Cause cause, const Turn& step, const NodeLife& source) {
    Parts& parts = step.parts;
    parts.coordinator.announce_abort(parts.roles, parts.calls,
                                     {Outcome::aborted, cause, decision_.lsn}, source, step);
    parts.participant.on_abort(cause);
    conclude(Outcome::aborted, cause, step);
    const NodeLife& requester = parts.participant.requester();
    if (requester && requester != step.node.self && !source)
        step.out.send(requester.node, Voted{step.tid, {parts.make_report(outcome(), step)}}, {});
}

// If the log cannot take the outcome, the transaction stays undecided here and the node asks again.
// Otherwise it could acknowledge, crash, ask again, and be told a presumed abort.
void Resolution::conclude(Outcome outcome, Cause cause, const Turn& step) {
    if (!step.parts.participant.log_outcome(outcome, step)) return step.out.retry_later(step.tid);
    apply_outcome(outcome, cause, step);
}

void Resolution::apply_outcome(Outcome outcome, Cause cause, const Turn& step) {
    decision_.outcome = outcome;
    decision_.cause = cause;
    ending_ = outcome == Outcome::committed ? Ending::committed : Ending::aborted;
    step.parts.release_replies(false, outcome, step);
    if (step.parts.roles.is_owned_here())
        step.out.finished(step.tid, outcome, cause, decision_.lsn);
    finish(step);
}

// Ends the transaction here without learning its outcome. Nothing durable at this node depends on
// the outcome, and the services are told `lost`.
void Resolution::drop(const Turn& step) {
    Parts& parts = step.parts;
    // After a vote to abort, the outcome is certain.
    if (parts.participant.vote() == Vote::abort) return abort(parts.participant.doom(), step);
    decision_.outcome = Outcome::aborted;
    ending_ = Ending::lost;
    abandon_callees(step);
    if (parts.roles.is_owned_here())
        step.out.finished(step.tid, Outcome::undecided,
                          {Reason::unknown, parts.roles.coordinator().node}, {});
    finish(step);
}

// This node will pass on no outcome. Its callees would otherwise wait until their deadlines.
void Resolution::abandon_callees(const Turn& step) {
    step.parts.calls.for_each_callee([&](const NodeLife& callee) {
        if (callee != step.parts.roles.coordinator())
            step.out.send(callee.node, Unanswered{step.tid, Answer::dropped}, {});
    });
}

// Notifies the services, and acknowledges the outcome once all of them have finished.
void Resolution::finish(const Turn& step) {
    Parts& parts = step.parts;
    if (!parts.coordinator.end_withholding(parts.calls.reports(), parts.roles.owner(),
                                           decision_.lsn, step))
        return;
    if (!parts.services.notify(ending_, decision_.lsn, step)) return;
    termination_.send_applied(step);
    const PendingApplies& applies = parts.coordinator.applies();
    if (applies.is_active() && applies.nodes().empty())
        parts.coordinator.release_owner(decision_.lsn, step);
    termination_.send_ack(parts.participant.lsn(), step);
    over_ = parts.coordinator.pending_acks().empty() && !termination_.is_heuristic() &&
            !termination_.is_mismatch();
}

void Resolution::on_service_notified(ServiceId service, const Turn& step) {
    if (step.parts.services.on_notified(service) && is_decided()) finish(step);
}

void Resolution::on_outcome(const NodeLife& from, const Ended& message, const Turn& step) {
    Parts& parts = step.parts;
    const bool is_register = from.node == step.node.decision_register;
    const bool is_presumed =
        message.outcome == Outcome::aborted && message.cause.reason == Reason::unknown;
    const bool is_restored =
        parts.participant.is_prepared() && step.node.may_miss(parts.calls.incarnation());
    // Abort cannot be presumed where a commit may have been forgotten. A node that was restored
    // from a copy may have acknowledged it, and a node without a log may have been given up.
    if (is_presumed && is_restored) return on_outcome_unknowable(step);
    if (is_presumed && parts.participant.is_prepared() && is_register &&
        !step.node.self.node.has_log())
        return on_answer(from, Answer::forgotten, step);
    // Nor can a reader presume it, because a commit of readers is not logged. The owner can, since
    // a commit with a remote owner is.
    const bool is_unknown = is_presumed && parts.holds_only_locks() &&
                            !parts.roles.is_owned_here() && !mutant(Mutant::reader_presumes_abort);
    if (termination_.is_heuristic())
        return check_heuristic(from, is_unknown ? outcome() : message.outcome, step);
    if (termination_.is_mismatch())  // The coordinator resends a commit until it is acknowledged.
        return message.outcome == Outcome::committed && message.voter ? report_mismatch(step)
                                                                      : void();
    if (is_decided()) {
        // A late inquiry gets a presumed abort after all nodes have acknowledged a commit.
        if (outcome() != message.outcome && !is_presumed && ending_ != Ending::lost)
            step.alarm(kToldOtherwise);
        return;
    }
    if (parts.coordinator.awaits_register()) {
        if (is_register) on_register_decision(message.outcome, step);
        return;
    }
    if (message.outcome == Outcome::committed)
        return on_commit_decision(from, message.wants_applied, step);
    // The owner's abort is final, because it has not requested commit. So is any abort while no
    // coordinator is named, because no node is prepared then. Other senders speak for themselves.
    const bool is_final = is_register || from.node == parts.roles.coordinator().node ||
                          from == parts.roles.owner() || !parts.roles.coordinator();
    if (is_final && is_unknown && !parts.decides(step)) return drop(step);
    if (is_final || (!parts.decides(step) && !parts.participant.is_prepared()))
        return abort(message.cause, step, from);
    if (!parts.decides(step)) return request_outcome(step);
    parts.participant.veto(message.cause);
    if (parts.roles.is_committing()) abort(parts.participant.doom(), step);
}

void Resolution::on_commit_decision(const NodeLife& from, bool wants_applied, const Turn& step) {
    Parts& parts = step.parts;
    if (!parts.participant.has_voted() || parts.participant.vote() == Vote::abort ||
        parts.decides(step))
        return step.alarm("received a commit decision without having voted to commit");
    const bool is_relayed = parts.roles.coordinator() &&
                            from.node != parts.roles.coordinator().node &&
                            from.node != step.node.decision_register;
    if (parts.is_in_doubt()) {
        if (is_relayed) return;  // A node that depends on the outcome believes only its source.
        if (parts.participant.is_prepared() && step.node.may_miss(parts.calls.incarnation()))
            step.alarm(kNotInCopy);
        termination_.defer_ack(from.node, parts.roles.coordinator().node, step.node);
        if (wants_applied) termination_.defer_applied(from.node);
    }
    parts.calls.for_each_relay([&](const NodeLife& callee) {
        if (callee != from) step.out.send(callee.node, Ended{step.tid, Outcome::committed, {}}, {});
    });
    conclude(Outcome::committed, {}, step);
}

// A node acknowledges a commit only after it has applied it.
void Resolution::on_ack(const NodeLife& from, const Turn& step) {
    stop_awaiting_apply(from.node, step);
    if (step.parts.coordinator.on_ack(from, step.parts.participant.lsn(), step)) finish(step);
}

void Resolution::stop_awaiting_apply(NodeId node, const Turn& step) {
    if (step.parts.coordinator.applies().remove(node)) finish(step);
}

// A participant that never returns must not hold the owner for ever. The commit stands.
void Resolution::give_up_applies(const Turn& step) const {
    Coordinator& coordinator = step.parts.coordinator;
    const PendingApplies::Nodes& late = coordinator.applies().nodes();
    const std::string what =
        "has committed, but node " + text_of(late.empty() ? step.node.self.node : late.front()) +
        " has not applied it by its deadline, so reads without locks there lack it: see whether a "
        "participant of that node is stuck";
    step.alarm(what.c_str());
    coordinator.release_owner(decision_.lsn, step);
}

void Resolution::on_reminder(const NodeLife& from, const Debts& acks, const Turn& step) {
    Parts& parts = step.parts;
    if (parts.coordinator.awaits_register()) return on_register_decision(Outcome::committed, step);
    if (parts.coordinator.is_stored()) return;  // The reminder is a duplicate.
    parts.coordinator.expect_acks(acks);
    if (outcome() != Outcome::committed) on_outcome(from, {step.tid, Outcome::committed, {}}, step);
    if (outcome() != Outcome::committed) return parts.coordinator.expect_acks({});
    parts.coordinator.on_stored_in_register();
    retry(step);
}

bool Resolution::has_logged_abort(const Parts& parts) const {
    const bool is_logged = parts.participant.lsn().value != 0 || decision_.lsn.value != 0;
    return outcome() == Outcome::aborted && ending_ == Ending::aborted && is_logged;
}

// --- Failures -----------------------------------------------------------------------------------

void Resolution::on_peer_lost(const NodeLife& peer, const Turn& step) {
    Parts& parts = step.parts;
    if (peer == parts.roles.owner()) log_withheld_commit(step);
    if (is_decided()) return stop_awaiting_apply(peer.node, step);
    const Cause lost{Reason::node_lost, peer.node};
    // A former owner may exit after it has voted. Only the coordinator can tell whether it has.
    const bool was_owner = parts.roles.is_former_owner(peer);
    const bool may_exit =
        was_owner && (!parts.decides(step) || parts.calls.has_reported_its_calls(peer));
    const bool replaces_caller =
        peer == parts.roles.coordinator() && !parts.roles.is_owned_here() &&
        std::ranges::any_of(parts.roles.former_owners(),
                            [&](const NodeLife& former) { return parts.calls.is_caller(former); });
    const bool is_lost_caller = replaces_caller || (!may_exit && parts.calls.is_caller(peer));
    const bool was_orphaned = orphaned_;
    orphaned_ |= is_lost_caller;
    if (parts.decides(step)) {
        // A hand-over to a later incarnation may have gone into the session of the earlier one.
        if (const NodeLife& owner = parts.roles.owner();
            peer.node == owner.node && !parts.roles.is_committing())
            return abort({Reason::owner_lost, peer.node}, step, peer == owner ? peer : NodeLife{});
        if (parts.coordinator.awaits_vote(peer.node)) return abort(lost, step);
    } else if (parts.is_in_doubt()) {
        if (is_lost_caller || peer == parts.roles.coordinator()) request_outcome(step);
        return;
    } else if (is_lost_caller && parts.awaits_end()) {
        // The outcome does not depend on this node, but its services want to know it.
        return parts.roles.coordinator() && parts.roles.coordinator() != peer
                   ? request_outcome(step)
                   : drop(step);
    } else if (is_lost_caller &&
               (was_orphaned || replaces_caller || parts.calls.is_first_caller(peer))) {
        return abort(lost, step);
    }
    const bool has_lost_work =
        (parts.decides(step) || !may_exit) && parts.calls.has_calls_at_risk(peer, was_owner);
    if (is_lost_caller || (was_owner && !may_exit) || peer == parts.roles.coordinator() ||
        has_lost_work)
        parts.participant.veto(lost);
}

void Resolution::on_peer_found(const NodeLife& peer, const Turn& step) {
    Parts& parts = step.parts;
    if (parts.coordinator.has_lost_volatile_state(peer)) return on_ack(peer, step);
    parts.coordinator.resend_to(peer.node, decision_, step);
    if (peer.node != parts.roles.coordinator().node) return;
    if (termination_.is_mismatch()) return report_mismatch(step);
    if (termination_.is_heuristic()) return request_outcome(step);
    // A node that has lost the coordinator is doomed or in doubt, and may have missed the outcome.
    if (!is_decided() && !parts.decides(step) &&
        (parts.is_in_doubt() || parts.participant.doom() || peer != parts.roles.coordinator())) {
        termination_.on_coordinator_alive();  // Earlier inquiries may never have reached it.
        request_outcome(step);
    }
}

// A node in doubt keeps asking. Any other node stops waiting for an answer that cannot come.
void Resolution::on_unreachable(NodeId node, const Turn& step) {
    Parts& parts = step.parts;
    if (node == parts.roles.owner().node) log_withheld_commit(step);
    if (is_decided()) return stop_awaiting_apply(node, step);
    if (parts.decides(step)) {
        if (node == parts.roles.owner().node && !parts.roles.is_committing())
            return abort({Reason::owner_lost, node}, step);
        if (parts.coordinator.awaits_vote(node)) abort({Reason::node_lost, node}, step);
    } else if (orphaned_ && parts.awaits_end() && !parts.is_in_doubt()) {
        drop(step);
    }
}

void Resolution::on_deadline(const Turn& step) {
    Parts& parts = step.parts;
    if (is_decided()) {
        // The next retry ends that wait, so a commit just before the deadline gets some time too.
        expired_ |= parts.coordinator.applies().is_active();
        return;
    }
    expired_ = true;
    const Cause cause = step.here(Reason::deadline, parts.services.blocking());
    if (parts.decides(step)) return abort(cause, step);
    const bool owner_waits = parts.roles.is_owned_here() && parts.roles.is_committing();
    if (parts.is_in_doubt() && (owner_waits || !mutant(Mutant::prepared_gives_up))) {
        if (owner_waits) step.out.finished(step.tid, Outcome::undecided, cause, {});
        return request_outcome(step);
    }
    if (parts.awaits_end()) return drop(step);
    abort(cause, step);
}

void Resolution::retry(const Turn& step) {
    Parts& parts = step.parts;
    if (termination_.is_heuristic()) return request_outcome(step);
    log_withheld_commit(step);
    if (is_decided()) {
        parts.coordinator.resend(decision_, step);
        if (expired_ && parts.coordinator.applies().is_active()) give_up_applies(step);
        return;
    }
    const bool has_inquired =
        parts.is_in_doubt() || (orphaned_ && parts.awaits_end() && parts.roles.coordinator());
    if (has_inquired && !parts.decides(step)) request_outcome(step);
}

void Resolution::request_outcome(const Turn& step) {
    Parts& parts = step.parts;
    step.out.retry_later(step.tid);
    if (parts.coordinator.awaits_register())
        step.out.send(step.node.decision_register,
                      Decide{step.tid, parts.roles.coordinator(), parts.required_acks(step)},
                      parts.participant.lsn());
    else if (!termination_.inquire(
                 {step.tid, parts.roles.coordinator(), parts.participant.is_prepared(),
                  parts.calls.incarnation(), parts.roles.is_owned_here() && parts.is_in_doubt()},
                 step))
        on_outcome_unknowable(step);
}

void Resolution::on_inquiry(const NodeLife& from, const Turn& step) {
    Parts& parts = step.parts;
    if (parts.roles.is_coordinator(step.node.self) || parts.coordinator.awaits_register())
        return parts.coordinator.answer_inquiry(from, decision_, step);
    // If an earlier incarnation coordinated and left this one in doubt, a register decided.
    const bool was_coordinator = parts.roles.coordinator().node == step.node.self.node;
    const NodeLife to_ask =
        was_coordinator && step.node.has_register() ? parts.roles.coordinator() : NodeLife{};
    step.out.send(
        from.node,
        Unanswered{step.tid, was_coordinator ? Answer::ask_register : Answer::not_mine, to_ask},
        {});
}

void Resolution::on_answer(const NodeLife& from, Answer answer, const Turn& step) {
    Parts& parts = step.parts;
    if (answer == Answer::dropped) return on_peer_lost(from, step);
    if (from.node == step.node.decision_register && answer == Answer::not_mine)
        termination_.on_unknown_to_register();
    // After the deadline the register is asked too, because the coordinator may never decide.
    if (answer == Answer::in_progress && !expired_) termination_.on_coordinator_alive();
    // A prepared node with a log never drops the transaction.
    if (parts.participant.is_prepared() && step.node.self.node.has_log()) {
        if (!termination_.on_answer(from, answer, step.node)) on_outcome_unknowable(step);
        return;
    }
    const bool can_ask_register = parts.participant.is_prepared() && step.node.has_register();
    const bool is_final = answer == Answer::forgotten || answer == Answer::ask_operator ||
                          (answer == Answer::ask_register && !can_ask_register);
    if (!is_final) return;
    if (termination_.is_heuristic()) return abandon_heuristic(step);
    if (is_decided()) return;
    if (parts.awaits_end()) return drop(step);
    // No commit is possible without this node's vote.
    abort(parts.participant.doom() ? parts.participant.doom()
                                   : Cause{Reason::unknown, parts.roles.coordinator().node},
          step);
}

void Resolution::on_outcome_unknowable(const Turn& step) {
    if (termination_.is_heuristic()) return abandon_heuristic(step);
    if (!is_decided()) termination_.require_operator(step);
}

// --- Operators ----------------------------------------------------------------------------------

void Resolution::resolve(Outcome outcome, const Turn& step) {
    Parts& parts = step.parts;
    // At a coordinator whose register is gone, the operator's decision is the outcome for all
    // nodes. It is logged as if there had never been a register.
    if (parts.coordinator.awaits_register()) {
        if (!log_decision(outcome, step)) return step.refuse(Refusal::log_full);
        parts.participant.skip_outcome_record();
        parts.coordinator.end_register_wait();
        if (outcome == Outcome::committed) return commit(step);
        return abort(step.here(Reason::operated), step);
    }
    const bool can_abort =
        parts.decides(step) || (!parts.participant.is_prepared() && !parts.awaits_end());
    if (!is_decided() && outcome == Outcome::aborted && can_abort)
        return abort(step.here(Reason::operated), step);
    if (is_decided() || !parts.participant.is_prepared() || parts.decides(step))
        return step.refuse(Refusal::ending);
    if (parts.participant.lsn().value != 0) {  // A volatile vote leaves nothing to recover.
        const std::optional<Lsn> lsn = step.out.append(
            Resolved{step.tid, parts.roles.coordinator(), parts.calls.incarnation(), outcome});
        if (!lsn) return step.refuse(Refusal::log_full);
        step.out.force(*lsn);
        decision_.lsn = *lsn;
    }
    termination_.begin_heuristic();
    apply_outcome(outcome, step.here(Reason::operated), step);
    request_outcome(step);
}

// The log keeps the operator's outcome, because recovery must give the services what they were
// told. The coordinator is acknowledged according to the true one.
void Resolution::check_heuristic(const NodeLife& from, Outcome truth, const Turn& step) {
    Parts& parts = step.parts;
    if (from.node != parts.roles.coordinator().node && from.node != parts.roles.owner().node &&
        from.node != step.node.decision_register)
        return;
    const bool is_logged = truth == outcome() ? parts.participant.log_outcome(truth, step)
                                              : parts.participant.log_mismatch(
                                                    parts.roles.coordinator(), outcome(), step);
    if (!is_logged) return step.out.retry_later(step.tid);
    termination_.check_heuristic(outcome(), truth, step);
    abandon_callees(step);
    if (termination_.is_mismatch()) return report_mismatch(step);
    if (truth == Outcome::committed)
        termination_.defer_ack(from.node, parts.roles.coordinator().node, step.node);
    finish(step);
}

// The report also acknowledges the true outcome. It is repeated in every new session.
void Resolution::report_mismatch(const Turn& step) {
    termination_.defer_ack(step.parts.roles.coordinator().node, step.parts.roles.coordinator().node,
                           step.node);
    finish(step);
}

// No acknowledgement follows, so nothing has to wait for this record.
void Resolution::abandon_heuristic(const Turn& step) {
    if (step.parts.participant.lsn().value != 0 &&
        !step.out.append(Decided{step.tid, outcome(), {}}))
        return step.refuse(Refusal::log_full);
    termination_.abandon_heuristic(step);
    abandon_callees(step);
    finish(step);
}

void Resolution::forget(const Turn& step) {
    Parts& parts = step.parts;
    if (!is_decided()) return step.refuse(Refusal::undecided);
    if (termination_.is_heuristic()) return abandon_heuristic(step);
    if (termination_.is_mismatch()) {
        if (!parts.participant.log_outcome(outcome(), step)) return step.refuse(Refusal::log_full);
        termination_.forget_mismatch();
        return finish(step);
    }
    if (parts.coordinator.pending_acks().empty()) return step.refuse(Refusal::ending);
    parts.coordinator.write_off_all(parts.participant.lsn(), step);
    finish(step);
}

void Resolution::write_off(NodeId node, const Turn& step) {
    Parts& parts = step.parts;
    if (parts.roles.coordinator().node == node && !parts.decides(step)) {
        if (termination_.is_heuristic()) return abandon_heuristic(step);
        return on_answer(parts.roles.coordinator(), Answer::forgotten, step);
    }
    stop_awaiting_apply(node, step);
    if (parts.coordinator.write_off(node, outcome(), parts.participant.lsn(), step)) finish(step);
}

}  // namespace cinnabar::commit
