// The vote of a node: the strongest of its services', given when nothing of the transaction moves
// here, and bound by a record if it has to survive a crash.
#include <algorithm>
#include <utility>

#include "commit/mutant.hpp"
#include "commit/transaction.hpp"

namespace cinnabar::commit {

void Transaction::prepare(const NodeLife& from, const Prepare& message, const Step& step) {
    if (outcome_ != Outcome::undecided) return;  // it aborted by itself, and has said so
    if (!coordinator_) coordinator_ = message.coordinator;
    if (message.coordinator != coordinator_)
        return step.out.alarm(tid_, "asked to vote by another coordinator");
    asked_by_ = from;
    if (stage_ == Stage::voted) return finish_vote(step);  // nothing has come since
    go_on_voting(step);
}

void Transaction::reopen(const Step& step) {
    stage_ = Stage::working;
    vote_ = Vote::none;
    if (vote_lsn_.value != 0 && !mutant(Mutant::vote_not_withdrawn) &&
        step.out.append(Withdrawn{tid_}))
        vote_lsn_ = {};
    answer_held(false, step);
}

void Transaction::go_on_voting(const Step& step) {
    if (outcome_ != Outcome::undecided) return end_services(step);
    if (!idle()) return;
    if (stage_ == Stage::working && asked_by_) start_vote(false, step);
    if (stage_ == Stage::voting && !ask_services(step)) finish_vote(step);
}

void Transaction::start_vote(bool early, const Step& step) {
    stage_ = Stage::voting;
    early_ = early;
    for (Service& service : services_) {
        if (service.role == ServiceClass::immediate && !early && !service.told) {
            service.told = true;
            step.out.end(tid_, service.id, Ending::begins, {});
        }
        service.vote = Vote::none;
        service.answered = false;
        service.voided |= service.question != 0;
    }
}

// A service has one question at a time. True: somebody has not answered yet.
bool Transaction::ask_services(const Step& step) {
    bool is_waiting = false;
    for (Service& service : services_) {
        if (service.role != ServiceClass::two_phase) continue;
        if (service.question == 0 && !service.answered && !doom_) {
            service.question = ++step.serial;
            step.out.ask_vote(tid_, service.id, service.question, early_);
        }
        is_waiting |= service.question != 0;
    }
    return is_waiting;
}

bool Transaction::is_asked(ServiceId id, uint32_t question) const {
    const auto service = std::ranges::find(services_, id, &Service::id);
    return service != services_.end() && question != 0 && service->question == question;
}

bool Transaction::may_wait(ServiceId id) const {
    const auto service = std::ranges::find(services_, id, &Service::id);
    return early_ || (service != services_.end() && service->voided);
}

void Transaction::vote_given(ServiceId id, uint32_t question, Vote vote, bool is_overruled,
                             const Step& step) {
    if (!is_asked(id, question)) return;  // answered twice
    const auto service = std::ranges::find(services_, id, &Service::id);
    service->question = 0;
    is_overruled |= vote == Vote::none && !may_wait(id);
    // Who refuses has undone what it did: that holds, whatever has come since.
    if ((vote == Vote::abort || is_overruled) && !doom_)
        doom_ = {Reason::refused, step.node.self.node, id};
    if (!std::exchange(service->voided, false) || is_overruled) {
        service->answered = true;
        service->vote = is_overruled ? Vote::volatile_state : vote;
    }
    go_on_voting(step);
}

Vote Transaction::strongest_vote() const {
    if (doom_) return Vote::abort;
    // Whoever was bound by a record needs the outcome, whatever the services say now: a withdrawal
    // is not forced.
    Vote strongest = was_bound_ ? Vote::recoverable : Vote::read_only;
    for (const Service& service : services_) {
        if (service.role != ServiceClass::two_phase) continue;
        if (service.vote == Vote::none) return Vote::none;
        strongest = std::max(strongest, service.vote);
    }
    return strongest;
}

void Transaction::finish_vote(const Step& step) {
    if (stage_ == Stage::voting) take_vote(step);
    if (stage_ != Stage::voted) {  // somebody was not ready to vote on a reply
        answer_held(false, step);
        return go_on_voting(step);
    }
    const Report mine = report(step);
    answer_held(mine.released, step);
    const NodeLife asked_by = std::exchange(asked_by_, {});
    if (!asked_by) {
        over_ = mine.released;
    } else if (leads(step)) {
        voted(step.node.self, {tid_, {mine}}, step);
    } else if (owned_) {
        if (vote_ == Vote::abort) return abort(doom_, {}, step);
        step.out.send(coordinator_.node, Commit{tid_, coordinator_, pass_reports(step)}, vote_lsn_);
    } else {
        over_ = mine.released;
        if (vote_ == Vote::abort) conclude(Outcome::aborted, doom_, step);
        step.out.send(asked_by.node, Voted{tid_, pass_reports(step)}, vote_lsn_);
    }
}

// What the services' answers make of this node's vote. Who is bound by it writes that down.
void Transaction::take_vote(const Step& step) {
    vote_ = strongest_vote();
    serial_ = ++step.serial;
    stage_ = vote_ == Vote::none ? Stage::working : Stage::voted;
    if (!is_prepared() || leads(step)) return;  // the coordinator's own record is the outcome
    if (!coordinator_) return refuse_vote(Reason::no_coordinator, step);
    if (vote_ == Vote::recoverable && !write_vote(step)) refuse_vote(Reason::log_full, step);
}

// False: the log is full.
bool Transaction::write_vote(const Step& step) {
    Prepared record{tid_, coordinator_, report(step), {}};
    for (const Service& service : services_)
        if (service.vote == Vote::recoverable) record.services.push_back(service.id);
    const std::optional<Lsn> lsn = step.out.append(record);
    if (!lsn || mutant(Mutant::vote_given_early)) return lsn.has_value();
    vote_lsn_ = *lsn;
    was_bound_ = true;
    step.out.force(*lsn);
    return true;
}

void Transaction::refuse_vote(Reason reason, const Step& step) {
    doom_ = {reason, step.node.self.node};
    vote_ = Vote::abort;
}

// The replies that waited for the vote. A call that left nothing behind, to a node that has nothing
// else of the transaction, is counted by nobody.
void Transaction::answer_held(bool released, const Step& step) {
    const std::vector<CallTag> held = std::exchange(held_, {});
    for (const CallTag& call : held) {
        CallSet only;
        only.insert(call.number);
        const bool settled = released && heard_.size() == 1 && heard_.front().calls == only;
        ReplyTag reply{.settled = settled, .doom = doom_};
        if (!settled && outcome_ == Outcome::undecided) reply.reports = pass_reports(step);
        step.out.reply(call, std::move(reply), vote_lsn_);
    }
}

}  // namespace cinnabar::commit
