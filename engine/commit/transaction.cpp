#include "commit/transaction.hpp"

#include <algorithm>
#include <optional>
#include <utility>

#include "commit/mutant.hpp"

namespace cinnabar::commit {

Transaction::Transaction(const Tid& tid, const Options& node)
    : tid_(tid), roles_(node), calls_(node.self) {}

Transaction::Transaction(const Tid& tid, const NodeLife& coordinator, const NodeLife& self)
    : tid_(tid), roles_(tid.birth, coordinator), calls_(self) {}

Transaction::Transaction(const Prepared& record, Lsn lsn)
    : tid_(record.tid),
      roles_(record.tid.birth, record.coordinator),
      calls_(record.report),
      services_(record.services),
      participant_(record.report.vote, record.report.serial, lsn) {}

Transaction::Transaction(const Resolved& record, Lsn lsn)
    : tid_(record.tid),
      roles_(record.tid.birth, record.coordinator),
      calls_(record.voter),
      participant_(Vote::recoverable, 0, lsn),
      decision_{record.outcome} {
    if (record.voter)
        termination_.begin_heuristic();
    else
        termination_.restore_mismatch();
}

Transaction::Transaction(const Tid& tid, Outcome outcome, Coordinator coordinator,
                         const Options& node, Lsn own_record)
    : tid_(tid),
      roles_(tid.birth, node.self),
      participant_(own_record),
      coordinator_(std::move(coordinator)),
      decision_{outcome} {}

// --- The owner ----------------------------------------------------------------------------------

void Transaction::request_commit(const Step& step) {
    if (!roles_.is_owned_here()) return step.refuse(Refusal::not_owner);
    if (is_committing() || is_decided()) return step.refuse(Refusal::ending);
    if (!is_idle()) return step.refuse(Refusal::calls_open);
    if (doom()) return abort(doom(), step);
    roles_.begin_commit();
    if (decides(step)) return coordinate(step);
    participant_.request_new_vote(coordinator());
    advance(step);
}

// The owner's request aborts the transaction. Any other request only dooms it.
void Transaction::request_abort(bool by_owner, const Step& step) {
    const bool is_late =
        coordinator_.awaits_register() || (by_owner && is_committing() && !decides(step));
    if (is_decided() || is_late) return step.refuse(Refusal::ending);
    if (by_owner && !roles_.is_owned_here()) return step.refuse(Refusal::not_owner);
    if (by_owner) return abort(step.here(Reason::requested), step);
    if (is_prepared()) return step.refuse(Refusal::ending);
    participant_.veto(step.here(Reason::refused));
}

// The former owner votes without being asked, so that its process may exit.
void Transaction::hand_over(const NodeLife& to, const Step& step) {
    if (!roles_.is_owned_here()) return step.refuse(Refusal::not_owner);
    if (is_committing() || is_decided()) return step.refuse(Refusal::ending);
    if (to == step.node.self) return;
    if (!is_idle()) return step.refuse(Refusal::calls_open);
    if (!roles_.has_confirmed_coordinator()) return step.refuse(Refusal::unnamed);
    HandedOver message = roles_.hand_over(to, step);
    if (decides(step)) return step.out.send(to.node, std::move(message), {});
    participant_.withdraw_vote(step);  // An earlier vote does not cover the calls made since.
    release_replies(false, step);
    message.reports = {make_report(step)};
    step.out.send(coordinator().node, std::move(message), {});
    participant_.request_vote(coordinator());
    advance(step);
}

void Transaction::on_hand_over(const HandedOver& message, const Step& step) {
    const bool is_coordinator = decides(step);
    if (outcome() == Outcome::aborted && message.owner == step.node.self && !is_coordinator) {
        // This node may have refused the call that named it the coordinator.
        if (message.coordinator.node == step.node.self.node) return;
        return step.out.send(message.coordinator.node,
                             Ended{tid_, Outcome::aborted, step.here(Reason::unknown)}, {});
    }
    if (is_decided() || !roles_.on_hand_over(message, step.node.self)) return;
    if (is_coordinator) {
        calls_.merge_reports(message.reports);
        announce_hand_over(message, step);
    } else {
        roles_.adopt_coordinator(message.coordinator);
    }
    if (owner() == step.node.self) {
        participant_.take_requester();  // The owner votes when it requests commit.
        step.out.handed_over(tid_);
    } else if (is_coordinator) {
        step.out.send(owner().node, message, {});
    }
}

// The former owner's callees would abort when it exits, unless they have voted. From this message
// on they have a session with the coordinator, and depend on that instead.
void Transaction::announce_hand_over(HandedOver message, const Step& step) const {
    const Report* former = calls_.reports().find(message.former_owners.back().node);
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
    return !is_decided() && !expired_ &&
           (services_.running_handlers() > 0 ||
            participant_.stage() == Participant::Stage::voting ||
            (roles_.is_owned_here() && !is_committing()));
}

void Transaction::admit(ServiceId service, ServiceClass role, const Step& step) {
    if (participant_.is_invalidated_by_work()) {
        participant_.withdraw_vote(step);
        release_replies(false, step);
    }
    services_.enter(service, role);
}

void Transaction::enter(ServiceId service, ServiceClass role, const Step& step) {
    if (!may_work()) return step.refuse(Refusal::ending);
    admit(service, role, step);
}

void Transaction::leave(ServiceId service, const Step& step) {
    services_.leave(service);
    advance(step);
}

void Transaction::make_call(const NodeLife& callee, bool can_coordinate, const Step& step) {
    if (!may_work()) return step.refuse(Refusal::ending);
    const std::optional<uint32_t> number = calls_.begin_call(callee);
    if (!number) {
        participant_.veto({Reason::restarted, callee.node});
        return step.refuse(Refusal::restarted);
    }
    // A node that has asked others to vote is already acting as the coordinator.
    const bool is_eligible =
        can_coordinate && !coordinator_.has_asked_other_than(step.node.self.node);
    step.out.tagged(
        {tid_, step.node.self, callee, *number, roles_.coordinator_for_call(callee, is_eligible)});
}

void Transaction::on_call_returned(const NodeLife& callee, uint32_t number, const ReplyTag* reply,
                                   const Step& step) {
    if (!calls_.end_call(callee, number, reply)) return;
    if (reply != nullptr) {
        roles_.on_reply(callee);
        if (!is_prepared()) participant_.veto(reply->doom);
    }
    advance(step);
}

void Transaction::on_call(const CallTag& tag, ServiceId service, ServiceClass role,
                          const Step& step) {
    if (is_decided() || expired_ || coordinator_.awaits_register())
        return step.refuse(Refusal::ending);
    if (calls_.incarnation() != step.node.self) return step.refuse(Refusal::restarted);
    if (!roles_.adopt_coordinator(tag.coordinator) && tag.coordinator) {
        step.alarm("a call names a different coordinator");
        return step.refuse(Refusal::unknown);
    }
    if (!calls_.receive_call(tag.caller, tag.number)) return step.refuse(Refusal::duplicate);
    admit(service, role, step);
    step.out.admitted(tag);
}

void Transaction::on_handler_left(const CallTag& tag, ServiceId service, EarlyVote early,
                                  bool reaches_coordinator, const Step& step) {
    services_.leave(service);
    cut_off_ |= !coordinator() || !reaches_coordinator;
    // A vote that involves no two-phase service always rides on the reply. Any other vote may
    // prepare the node, and so needs a coordinator.
    const bool is_allowed =
        early == EarlyVote::always || (early == EarlyVote::leaf && !calls_.has_callees());
    const bool can_ride = !services_.has_two_phase() || (is_allowed && coordinator());
    if (is_decided())
        step.out.reply(tag, {.doom = cause()}, {});
    else if (decides(step))
        step.out.reply(tag, {.doom = doom()}, {});  // The coordinator keeps its reports.
    else if (can_ride && is_idle() && !participant_.requester() && !doom())
        participant_.begin_early_vote(tag, services_, step);
    else
        step.out.reply(tag, {.doom = doom(), .reports = pass_reports(step)}, {});
    advance(step);
}

Report Transaction::make_report(const Step& step) {
    Report report = calls_.counts();
    participant_.renew_serial(step);
    participant_.sign(report);
    // A former owner must remember the transaction until its end, or it could take it for its own
    // again. A caller must too, because no other node knows its callees.
    const bool was_owner = !roles_.is_owned_here() && roles_.is_former_owner(step.node.self);
    const bool has_callees = !report.made.empty() && !mutant(Mutant::caller_released);
    report.told = services_.has_one_phase() || has_callees || was_owner;
    report.released =
        outcome() == Outcome::aborted || (participant_.vote() == Vote::read_only && !report.told &&
                                          !roles_.is_owned_here() && !decides(step));
    return report;
}

// Returns the reports to send towards the coordinator, with this node's own at the end.
ReportList Transaction::pass_reports(const Step& step) {
    ReportList reports = calls_.take_reports();
    reports.push_back(make_report(step));
    return reports;
}

// Sends the replies that waited for the vote. If this node keeps nothing of the transaction and
// has received no other call, neither end needs to count the call.
void Transaction::release_replies(bool is_released, const Step& step) {
    for (const CallTag& call : participant_.take_held_replies()) {
        ReplyTag reply{.settled = is_released && calls_.is_only_call(call.number), .doom = doom()};
        if (!reply.settled && !is_decided()) reply.reports = pass_reports(step);
        reply.needs_relay = cut_off_ && !is_released && participant_.vote() == Vote::read_only;
        step.out.reply(call, std::move(reply), participant_.lsn());
    }
}

// --- The vote of this node ----------------------------------------------------------------------

void Transaction::on_prepare(const NodeLife& from, const Prepare& message, const Step& step) {
    if (outcome() == Outcome::committed && !is_resolved()) return;  // The request is a duplicate.
    if (is_decided()) {  // This node has given up, and is still notifying its services.
        const Cause why = cause() ? cause() : step.here(Reason::refused);
        const Report refusal{step.node.self, ++step.serial, Vote::abort, true, false, false, why};
        return step.out.send(from.node, Voted{tid_, {refusal}}, {});
    }
    if (!roles_.adopt_coordinator(message.coordinator))
        return step.alarm("received a prepare request from a different coordinator");
    participant_.request_vote(from);
    if (participant_.has_voted()) return send_vote(step);
    advance(step);
}

void Transaction::on_service_vote(ServiceId service, uint32_t question, Vote vote,
                                  bool is_overruled, const Step& step) {
    if (!services_.is_asked(service, question)) return;  // Only the first answer counts.
    participant_.on_service_vote(service, vote, is_overruled, services_, step);
    advance(step);
}

// Continues whatever was waiting for a handler, a call or a service: the vote, or the end.
void Transaction::advance(const Step& step) {
    if (is_decided()) return finish(step);
    if (!is_idle() || !participant_.collect_votes(services_, step)) return;
    participant_.cast_vote(services_, step);
    if (!participant_.has_voted()) {  // A service was not ready to vote early.
        release_replies(false, step);
        return advance(step);
    }
    // The coordinator needs no prepare record, since its commit record goes into the same log.
    if (is_prepared() && !decides(step)) {
        if (!coordinator())
            participant_.fail_to_prepare(Reason::no_coordinator, step);
        else if (!log_prepare(step))
            participant_.fail_to_prepare(Reason::log_full, step);
    }
    send_vote(step);
}

// Logs the vote if it has to survive a crash. Returns false if the log is full.
bool Transaction::log_prepare(const Step& step) {
    return participant_.vote() != Vote::recoverable ||
           participant_.log_prepare(
               {tid_, coordinator(), make_report(step), services_.recoverable()}, step);
}

void Transaction::send_vote(const Step& step) {
    const Report own = make_report(step);
    const bool is_abort = participant_.vote() == Vote::abort;
    release_replies(own.released, step);
    const NodeLife requester = participant_.take_requester();
    if (!requester) {
        over_ = own.released;
    } else if (decides(step)) {
        on_reports(step.node.self, {&own, 1}, step);
    } else if (roles_.is_owned_here()) {  // The owner's vote is its request to commit.
        if (is_abort) return abort(doom(), step);
        step.out.send(coordinator().node, Commit{tid_, coordinator(), pass_reports(step)},
                      participant_.lsn());
    } else {
        over_ = own.released;
        if (is_abort && mutant(Mutant::abort_not_passed_on))
            conclude(Outcome::aborted, doom(), step);
        else if (is_abort)
            abort(doom(), step, requester);
        step.out.send(requester.node, Voted{tid_, pass_reports(step)}, participant_.lsn());
    }
}

// --- The decision -------------------------------------------------------------------------------

void Transaction::on_commit_request(const NodeLife& from, const Commit& message, const Step& step) {
    if (is_decided() || coordinator_.awaits_register()) return;  // The request is a duplicate.
    // The request may be for an earlier incarnation, which may have committed.
    if (const std::optional<Answer> answer = step.node.who_knows(message.coordinator))
        return step.out.send(from.node, Unanswered{tid_, *answer}, {});
    if (from != owner() || !roles_.adopt_coordinator(message.coordinator))
        return step.alarm(
            "commit was requested by a node that is not the owner, or for a different coordinator");
    calls_.merge_reports(message.reports);
    if (!decides(step)) {  // The coordinator was an earlier incarnation, and its state is lost.
        const Cause unknown = step.here(Reason::unknown);
        step.out.send(from.node, Ended{tid_, Outcome::aborted, unknown}, {});
        return abort(unknown, step, from);
    }
    // The owner's node also sends this message when it is asked to vote again.
    if (is_committing()) coordinator_.on_vote(from.node);
    roles_.begin_commit();
    coordinate(step);
}

void Transaction::on_vote(const NodeLife& from, const Voted& message, const Step& step) {
    on_reports(from, message.reports, step);
}

void Transaction::on_reports(const NodeLife& from, std::span<const Report> reports,
                             const Step& step) {
    calls_.merge_reports(reports);
    coordinator_.on_vote(from.node);
    if (from != step.node.self && roles_.is_former_owner(from) && !is_decided())
        step.out.send(from.node, Unanswered{tid_, Answer::detached}, {});
    if (!is_decided() && is_committing() && decides(step)) coordinate(step);
}

void Transaction::coordinate(const Step& step) {
    if (doom()) return abort(doom(), step);
    const Coordinator::Poll poll = coordinator_.poll(roles_, calls_.reports(), step);
    if (poll.abort) return abort(poll.abort, step);
    if (poll.can_commit) return decide_commit(step);
    if (!poll.needs_own_vote) return;
    participant_.request_new_vote(step.node.self);
    advance(step);
}

void Transaction::decide_commit(const Step& step) {
    // This node's report may have come back through other nodes, and may be out of date.
    const Report* own = calls_.reports().find(step.node.self.node);
    const bool is_current =
        participant_.has_voted() && own != nullptr && own->vote == participant_.vote();
    if (services_.has_two_phase() && !is_current) return abort(step.here(Reason::unsettled), step);
    if (!Coordinator::must_be_durable(calls_.reports(), step.node.self)) return commit(step);
    // Without a named coordinator, no node could answer an inquiry later.
    if (!coordinator()) return abort(step.here(Reason::no_coordinator), step);
    if (!step.node.has_register() || required_acks(step).empty()) {
        if (log_decision(Outcome::committed, step)) return commit(step);
        return abort(step.here(Reason::log_full), step);
    }
    // The register decides, so this node prepares like any other participant.
    if (!log_prepare(step)) return abort(step.here(Reason::log_full), step);
    coordinator_.begin_register_wait();
    request_outcome(step);
    if (mutant(Mutant::told_undecided)) on_register_decision(Outcome::committed, step);
}

Debts Transaction::required_acks(const Step& step) const {
    return Coordinator::required_acks(calls_.reports(), owner(), step.node.self);
}

// Returns false if the log is full.
bool Transaction::log_decision(Outcome outcome, const Step& step) {
    const std::optional<Lsn> lsn = coordinator_.log_decision(
        outcome, outcome == Outcome::committed ? required_acks(step) : Debts{}, step);
    if (lsn) decision_.lsn = *lsn;
    return lsn.has_value();
}

void Transaction::on_register_decision(Outcome outcome, const Step& step) {
    coordinator_.end_register_wait();
    if (outcome == Outcome::committed) {
        coordinator_.on_stored_in_register();
        commit(step);
    } else {  // A prepared participant gave up on this node and reached the register first.
        abort(step.here(Reason::node_lost), step);
    }
    if (!is_decided()) coordinator_.begin_register_wait();  // The log is full: ask again later.
}

// --- The outcome --------------------------------------------------------------------------------

// The pending acknowledgements are set first, because they keep the transaction from being over.
void Transaction::commit(const Step& step) {
    coordinator_.expect_acks(required_acks(step));
    coordinator_.withhold_if_unlogged(calls_.reports(), owner(), step);
    conclude(Outcome::committed, {}, step);
    if (!is_decided()) return coordinator_.expect_acks({});
    coordinator_.announce_commit(calls_.reports(), decision_.lsn, participant_.lsn(), step);
}

// The owner has not acknowledged in time. If the log is full, the next retry tries again.
void Transaction::log_withheld_commit(const Step& step) {
    if (coordinator_.is_withheld() && log_decision(Outcome::committed, step)) finish(step);
}

// `source` is the node that reported the abort, or is gone. It is empty if this node aborts on its
// own, which the coordinator, the owner and a node that is not prepared may do.
void Transaction::abort(Cause cause, const Step& step, const NodeLife& source) {
    coordinator_.announce_abort(roles_, calls_, {Outcome::aborted, cause, decision_.lsn}, source,
                                step);
    participant_.on_abort(cause);
    conclude(Outcome::aborted, cause, step);
    const NodeLife& requester = participant_.requester();
    if (requester && requester != step.node.self && !source)
        step.out.send(requester.node, Voted{tid_, {make_report(step)}}, {});
}

// If the log cannot take the outcome, the transaction stays undecided here and the node asks again.
// Otherwise it could acknowledge, crash, ask again, and be told a presumed abort.
void Transaction::conclude(Outcome outcome, Cause cause, const Step& step) {
    if (!participant_.log_outcome(outcome, step)) return step.out.retry_later(tid_);
    apply_outcome(outcome, cause, step);
}

void Transaction::apply_outcome(Outcome outcome, Cause cause, const Step& step) {
    decision_.outcome = outcome;
    decision_.cause = cause;
    ending_ = outcome == Outcome::committed ? Ending::committed : Ending::aborted;
    release_replies(false, step);
    if (roles_.is_owned_here()) step.out.finished(tid_, outcome, cause, decision_.lsn);
    finish(step);
}

// Ends the transaction here without learning its outcome. Nothing durable at this node depends on
// the outcome, and the services are told `lost`.
void Transaction::drop(const Step& step) {
    // After a vote to abort, the outcome is certain.
    if (participant_.vote() == Vote::abort) return abort(doom(), step);
    decision_.outcome = Outcome::aborted;
    ending_ = Ending::lost;
    abandon_callees(step);
    if (roles_.is_owned_here())
        step.out.finished(tid_, Outcome::undecided, {Reason::unknown, coordinator().node}, {});
    finish(step);
}

// This node will pass on no outcome. Its callees would otherwise wait until their deadlines.
void Transaction::abandon_callees(const Step& step) {
    calls_.for_each_callee([&](const NodeLife& callee) {
        if (callee != coordinator())
            step.out.send(callee.node, Unanswered{tid_, Answer::dropped}, {});
    });
}

// Notifies the services, and acknowledges the outcome once all of them have finished.
void Transaction::finish(const Step& step) {
    if (!coordinator_.end_withholding(calls_.reports(), owner(), decision_.lsn, step)) return;
    if (!services_.notify(ending_, decision_.lsn, step)) return;
    termination_.send_ack(participant_.lsn(), step);
    over_ = owed().empty() && !is_resolved() && !is_mismatch();
}

void Transaction::on_service_notified(ServiceId service, const Step& step) {
    if (services_.on_notified(service) && is_decided()) finish(step);
}

void Transaction::on_outcome(const NodeLife& from, const Ended& message, const Step& step) {
    const bool is_register = from.node == step.node.decision_register;
    const bool is_presumed =
        message.outcome == Outcome::aborted && message.cause.reason == Reason::unknown;
    const bool is_restored = is_prepared() && step.node.may_miss(calls_.incarnation());
    // Abort cannot be presumed where a commit may have been forgotten. A node that was restored
    // from a copy may have acknowledged it, and a node without a log may have been given up.
    if (is_presumed && is_restored) return on_outcome_unknowable(step);
    if (is_presumed && is_prepared() && is_register && !step.node.self.node.has_log())
        return on_answer(from, Answer::forgotten, step);
    if (is_resolved()) return check_heuristic(from, message.outcome, step);
    if (is_mismatch())  // The coordinator resends a commit until it is acknowledged.
        return message.outcome == Outcome::committed && message.voter ? report_mismatch(step)
                                                                      : void();
    if (is_decided()) {
        // A late inquiry gets a presumed abort after all nodes have acknowledged a commit.
        if (outcome() != message.outcome && !is_presumed) step.alarm(kToldOtherwise);
        return;
    }
    if (coordinator_.awaits_register()) {
        if (is_register) on_register_decision(message.outcome, step);
        return;
    }
    if (message.outcome == Outcome::committed) return on_commit_decision(from, step);
    // The owner's abort is final, because it has not requested commit. So is any abort while no
    // coordinator is named, because no node is prepared then. Other senders speak for themselves.
    const bool is_final =
        is_register || from.node == coordinator().node || from == owner() || !coordinator();
    if (is_final || (!decides(step) && !is_prepared())) return abort(message.cause, step, from);
    if (!decides(step)) return request_outcome(step);
    participant_.veto(message.cause);
    if (is_committing()) abort(doom(), step);
}

void Transaction::on_commit_decision(const NodeLife& from, const Step& step) {
    if (!participant_.has_voted() || participant_.vote() == Vote::abort || decides(step))
        return step.alarm("received a commit decision without having voted to commit");
    const bool is_relayed = coordinator() && from.node != coordinator().node &&
                            from.node != step.node.decision_register;
    if (is_in_doubt()) {
        if (is_relayed) return;  // A node that depends on the outcome believes only its source.
        if (is_prepared() && step.node.may_miss(calls_.incarnation())) step.alarm(kNotInCopy);
        termination_.defer_ack(from.node, coordinator().node, step.node);
    }
    calls_.for_each_relay([&](const NodeLife& callee) {
        if (callee != from) step.out.send(callee.node, Ended{tid_, Outcome::committed, {}}, {});
    });
    conclude(Outcome::committed, {}, step);
}

void Transaction::on_ack(const NodeLife& from, const Step& step) {
    if (coordinator_.on_ack(from, participant_.lsn(), step)) finish(step);
}

void Transaction::on_reminder(const NodeLife& from, const Debts& acks, const Step& step) {
    if (coordinator_.awaits_register()) return on_register_decision(Outcome::committed, step);
    if (coordinator_.is_stored()) return;  // The reminder is a duplicate.
    coordinator_.expect_acks(acks);
    if (outcome() != Outcome::committed) on_outcome(from, {tid_, Outcome::committed, {}}, step);
    if (outcome() != Outcome::committed) return coordinator_.expect_acks({});
    coordinator_.on_stored_in_register();
    retry(step);
}

// --- Failures -----------------------------------------------------------------------------------

// Only another node can supply the outcome: this one is prepared, has asked the register, or has
// sent its owner's request to commit.
bool Transaction::is_in_doubt() const {
    return coordinator_.awaits_register() || is_prepared() ||
           (roles_.is_owned_here() && is_committing() && participant_.has_voted());
}

// This node has voted and has nothing more to do. An owner still has to request commit.
bool Transaction::awaits_end() const {
    return participant_.has_voted() && (!roles_.is_owned_here() || is_committing());
}

void Transaction::on_peer_lost(const NodeLife& peer, const Step& step) {
    if (peer == owner()) log_withheld_commit(step);
    if (is_decided()) return;
    const Cause lost{Reason::node_lost, peer.node};
    // A former owner may exit after it has voted. Only the coordinator can tell whether it has.
    const bool was_owner = roles_.is_former_owner(peer);
    const bool may_exit = was_owner && (!decides(step) || calls_.has_reported_its_calls(peer));
    const bool replaces_caller =
        peer == coordinator() && !roles_.is_owned_here() &&
        std::ranges::any_of(roles_.former_owners(),
                            [&](const NodeLife& former) { return calls_.is_caller(former); });
    const bool is_lost_caller = replaces_caller || (!may_exit && calls_.is_caller(peer));
    const bool was_orphaned = orphaned_;
    orphaned_ |= is_lost_caller;
    if (decides(step)) {
        if (peer == owner() && !is_committing())
            return abort({Reason::owner_lost, peer.node}, step, peer);
        if (coordinator_.awaits_vote(peer.node)) return abort(lost, step);
    } else if (is_in_doubt()) {
        if (is_lost_caller || peer == coordinator()) request_outcome(step);
        return;
    } else if (is_lost_caller && awaits_end()) {
        // The outcome does not depend on this node, but its services want to know it.
        return coordinator() && coordinator() != peer ? request_outcome(step) : drop(step);
    } else if (is_lost_caller &&
               (was_orphaned || replaces_caller || calls_.is_first_caller(peer))) {
        return abort(lost, step);
    }
    const bool has_lost_work =
        (decides(step) || !may_exit) && calls_.has_calls_at_risk(peer, was_owner);
    if (is_lost_caller || (was_owner && !may_exit) || peer == coordinator() || has_lost_work)
        participant_.veto(lost);
}

void Transaction::on_peer_found(const NodeLife& peer, const Step& step) {
    if (coordinator_.has_lost_volatile_state(peer)) return on_ack(peer, step);
    coordinator_.resend_to(peer.node, decision_, step);
    if (peer.node != coordinator().node) return;
    if (is_mismatch()) return report_mismatch(step);
    if (is_resolved()) return request_outcome(step);
    // A node that has lost the coordinator is doomed or in doubt, and may have missed the outcome.
    if (!is_decided() && !decides(step) && (is_in_doubt() || doom() || peer != coordinator())) {
        termination_.on_coordinator_alive();  // Earlier inquiries may never have reached it.
        request_outcome(step);
    }
}

// A node in doubt keeps asking. Any other node stops waiting for an answer that cannot come.
void Transaction::on_unreachable(NodeId node, const Step& step) {
    if (node == owner().node) log_withheld_commit(step);
    if (is_decided()) return;
    if (decides(step)) {
        if (node == owner().node && !is_committing())
            return abort({Reason::owner_lost, node}, step);
        if (coordinator_.awaits_vote(node)) abort({Reason::node_lost, node}, step);
    } else if (orphaned_ && awaits_end() && !is_in_doubt()) {
        drop(step);
    }
}

void Transaction::on_deadline(const Step& step) {
    if (is_decided()) return;
    expired_ = true;
    const Cause cause = step.here(Reason::deadline, services_.blocking());
    if (decides(step)) return abort(cause, step);
    const bool owner_waits = roles_.is_owned_here() && is_committing();
    if (is_in_doubt() && (owner_waits || !mutant(Mutant::prepared_gives_up))) {
        if (owner_waits) step.out.finished(tid_, Outcome::undecided, cause, {});
        return request_outcome(step);
    }
    if (awaits_end()) return drop(step);
    abort(cause, step);
}

void Transaction::retry(const Step& step) {
    if (is_resolved()) return request_outcome(step);
    log_withheld_commit(step);
    if (is_decided()) return coordinator_.resend(decision_, step);
    const bool has_inquired = is_in_doubt() || (orphaned_ && awaits_end() && coordinator());
    if (has_inquired && !decides(step)) request_outcome(step);
}

void Transaction::request_outcome(const Step& step) {
    step.out.retry_later(tid_);
    if (coordinator_.awaits_register())
        step.out.send(step.node.decision_register, Decide{tid_, coordinator(), required_acks(step)},
                      participant_.lsn());
    else if (!termination_.inquire({tid_, coordinator(), is_prepared(), calls_.incarnation(),
                                    roles_.is_owned_here() && is_in_doubt()},
                                   step))
        on_outcome_unknowable(step);
}

void Transaction::on_inquiry(const NodeLife& from, const Step& step) {
    if (roles_.is_coordinator(step.node.self) || coordinator_.awaits_register())
        return coordinator_.answer_inquiry(from, decision_, step);
    // If an earlier incarnation coordinated and left this one in doubt, a register decided.
    const bool was_coordinator = coordinator().node == step.node.self.node;
    const NodeLife to_ask =
        was_coordinator && step.node.has_register() ? coordinator() : NodeLife{};
    step.out.send(
        from.node,
        Unanswered{tid_, was_coordinator ? Answer::ask_register : Answer::not_mine, to_ask}, {});
}

void Transaction::on_answer(const NodeLife& from, Answer answer, const Step& step) {
    if (answer == Answer::dropped) return on_peer_lost(from, step);
    if (from.node == step.node.decision_register && answer == Answer::not_mine)
        termination_.on_unknown_to_register();
    if (answer == Answer::in_progress) termination_.on_coordinator_alive();
    // A prepared node with a log never drops the transaction.
    if (is_prepared() && step.node.self.node.has_log()) {
        if (!termination_.on_answer(from, answer, step.node)) on_outcome_unknowable(step);
        return;
    }
    const bool can_ask_register = is_prepared() && step.node.has_register();
    const bool is_final = answer == Answer::forgotten || answer == Answer::ask_operator ||
                          (answer == Answer::ask_register && !can_ask_register);
    if (!is_final) return;
    if (is_resolved()) return abandon_heuristic(step);
    if (is_decided()) return;
    if (awaits_end()) return drop(step);
    // No commit is possible without this node's vote.
    abort(doom() ? doom() : Cause{Reason::unknown, coordinator().node}, step);
}

void Transaction::on_outcome_unknowable(const Step& step) {
    if (is_resolved()) return abandon_heuristic(step);
    if (!is_decided()) termination_.require_operator(step);
}

// --- Operators ----------------------------------------------------------------------------------

void Transaction::resolve(Outcome outcome, const Step& step) {
    // At a coordinator whose register is gone, the operator's decision is the outcome for all
    // nodes. It is logged as if there had never been a register.
    if (coordinator_.awaits_register()) {
        if (!log_decision(outcome, step)) return step.refuse(Refusal::log_full);
        participant_.skip_outcome_record();
        coordinator_.end_register_wait();
        if (outcome == Outcome::committed) return commit(step);
        return abort(step.here(Reason::operated), step);
    }
    const bool can_abort = decides(step) || (!is_prepared() && !awaits_end());
    if (!is_decided() && outcome == Outcome::aborted && can_abort)
        return abort(step.here(Reason::operated), step);
    if (is_decided() || !is_prepared() || decides(step)) return step.refuse(Refusal::ending);
    if (participant_.lsn().value != 0) {  // A volatile vote leaves nothing to recover.
        const std::optional<Lsn> lsn =
            step.out.append(Resolved{tid_, coordinator(), calls_.incarnation(), outcome});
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
void Transaction::check_heuristic(const NodeLife& from, Outcome truth, const Step& step) {
    if (from.node != coordinator().node && from.node != owner().node &&
        from.node != step.node.decision_register)
        return;
    const bool is_logged = truth == outcome()
                               ? participant_.log_outcome(truth, step)
                               : participant_.log_mismatch(coordinator(), outcome(), step);
    if (!is_logged) return step.out.retry_later(tid_);
    termination_.check_heuristic(outcome(), truth, step);
    abandon_callees(step);
    if (is_mismatch()) return report_mismatch(step);
    if (truth == Outcome::committed)
        termination_.defer_ack(from.node, coordinator().node, step.node);
    finish(step);
}

// The report also acknowledges the true outcome. It is repeated in every new session.
void Transaction::report_mismatch(const Step& step) {
    termination_.defer_ack(coordinator().node, coordinator().node, step.node);
    finish(step);
}

// No acknowledgement follows, so nothing has to wait for this record.
void Transaction::abandon_heuristic(const Step& step) {
    if (participant_.lsn().value != 0 && !step.out.append(Decided{tid_, outcome(), {}}))
        return step.refuse(Refusal::log_full);
    termination_.abandon_heuristic(step);
    abandon_callees(step);
    finish(step);
}

void Transaction::forget(const Step& step) {
    if (!is_decided()) return step.refuse(Refusal::undecided);
    if (is_resolved()) return abandon_heuristic(step);
    if (is_mismatch()) {
        if (!participant_.log_outcome(outcome(), step)) return step.refuse(Refusal::log_full);
        termination_.forget_mismatch();
        return finish(step);
    }
    if (owed().empty()) return step.refuse(Refusal::ending);
    coordinator_.write_off_all(participant_.lsn(), step);
    finish(step);
}

void Transaction::write_off(NodeId node, const Step& step) {
    if (coordinator().node == node && !decides(step)) {
        if (is_resolved()) return abandon_heuristic(step);
        return on_answer(coordinator(), Answer::forgotten, step);
    }
    if (coordinator_.write_off(node, coordinator(), outcome(), participant_.lsn(), step))
        finish(step);
}

}  // namespace cinnabar::commit
