#include "commit/participant.hpp"

#include <algorithm>
#include <optional>

#include "base/check.hpp"
#include "commit/mutant.hpp"

namespace cinnabar::commit {

void Participant::request_new_vote(const NodeLife& requester) {
    requester_ = requester;
    if (has_voted()) stage_ = Stage::working;
}

void Participant::begin_early_vote(const CallTag& call, Enlistments& services, const Step& step) {
    CNB_CHECK(!requester_ && !doom_);
    held_replies_.push_back(call);
    begin_vote(true, services, step);
}

void Participant::begin_vote(bool early, Enlistments& services, const Step& step) {
    stage_ = Stage::voting;
    early_ = early;
    services.begin_round(early, step);
}

bool Participant::collect_votes(Enlistments& services, const Step& step) {
    if (stage_ == Stage::working && requester_) begin_vote(false, services, step);
    if (stage_ != Stage::voting) return false;
    if (!doom_) services.request_votes(early_, step);
    return !services.awaits_votes();
}

void Participant::on_service_vote(ServiceId id, ServiceVote answer, Enlistments& services,
                                  const Step& step) {
    answer.vote = counted_vote(answer.vote, early_);
    answer.is_overruled |= answer.vote == Vote::none && !may_defer(id, services);
    // A service that votes to abort has undone its work, so even a stale vote of that kind holds.
    if (answer.vote == Vote::abort || answer.is_overruled) veto(step.here(Reason::refused, id));
    services.record_vote(id, answer);
}

void Participant::cast_vote(const Enlistments& services, const Step& step) {
    CNB_CHECK(stage_ == Stage::voting, {"stage", static_cast<uint64_t>(stage_)});
    vote_ = doom_ ? Vote::abort : services.combined_vote();
    // A withdrawal is not forced, so a restart may find the earlier prepare record. The node then
    // needs the outcome, whatever the services say now.
    if (has_logged_prepare_ && vote_ != Vote::none) vote_ = std::max(vote_, Vote::recoverable);
    serial_ = ++step.serial;
    stage_ = vote_ == Vote::none ? Stage::working : Stage::voted;
}

void Participant::fail_to_prepare(Reason reason, const Step& step) {
    CNB_CHECK(is_prepared());
    doom_ = step.here(reason);
    vote_ = Vote::abort;
}

// While a requested vote is being collected, new work invalidates only the vote of the service that
// does it. Otherwise a service that calls others in order to vote would be asked for ever.
bool Participant::is_invalidated_by_work() const {
    return (has_voted() || (stage_ == Stage::voting && early_)) &&
           !mutant(Mutant::vote_stays_valid);
}

// The record keeps a restart from finding work in doubt that no vote has covered.
void Participant::withdraw_vote(const Step& step) {
    stage_ = Stage::working;
    vote_ = Vote::none;
    if (lsn_.value != 0 && !mutant(Mutant::vote_not_withdrawn) &&
        step.out.append(Withdrawn{step.tid}))
        lsn_ = {};
}

void Participant::sign(Report& report) const {
    report.serial = serial_;
    report.vote = doom_ && !is_prepared() ? Vote::abort : vote_;
    report.cause = doom_;
}

// Until the vote is cast, each report may count other calls than the one before.
void Participant::renew_serial(const Step& step) {
    if (!has_voted()) serial_ = ++step.serial;
}

bool Participant::log_prepare(const Prepared& record, const Step& step) {
    CNB_CHECK(vote_ == Vote::recoverable, {"vote", static_cast<uint64_t>(vote_)});
    CNB_CHECK(record.coordinator);
    const std::optional<Lsn> lsn = step.out.append(record);
    if (!lsn || mutant(Mutant::vote_given_early)) return lsn.has_value();
    lsn_ = *lsn;
    has_logged_prepare_ = true;
    step.out.force(*lsn);
    return true;
}

bool Participant::log_outcome(Outcome outcome, const Step& step) {
    return log_lazily(Decided{step.tid, outcome, {}}, step);
}

bool Participant::log_mismatch(const NodeLife& coordinator, Outcome heuristic, const Step& step) {
    return log_lazily(Resolved{step.tid, coordinator, {}, heuristic}, step);
}

// Only a node with a prepare record needs an outcome record. It is not forced: if a crash loses it,
// the node has not acknowledged yet, and asks again.
bool Participant::log_lazily(const Record& record, const Step& step) {
    if (lsn_.value == 0) return true;
    const std::optional<Lsn> lsn = step.out.append(record);
    if (lsn) lsn_ = *lsn;
    return lsn.has_value();
}

}  // namespace cinnabar::commit
