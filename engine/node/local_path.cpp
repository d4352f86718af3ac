#include "node/local_path.hpp"

#include <algorithm>
#include <utility>

#include "base/crash_place.hpp"

namespace cinnabar::node {

namespace {

using Stage = LocalState::Stage;

bool votes(const Participation& part) {
    return part.local.role == ServiceClass::two_phase;
}

bool needs_outcome(const Participation& part) {
    return part.local.role != ServiceClass::stateless && part.local.vote != Vote::read_only;
}

bool is_delayed(const Participation& part) {
    return part.local.role == ServiceClass::delayed;
}

// The machine notifies the class `immediate` before the votes.
bool can_finish_locally(const Branch& branch, bool commit) {
    return std::ranges::none_of(branch.participations, [&](const Participation& part) {
        return part.enlistments > 0 || (commit && part.local.role == ServiceClass::immediate);
    });
}

}  // namespace

// --- The usual course ---------------------------------------------------------------------------

bool LocalPath::enter(Branch& branch, ServiceId service, ServiceClass role) const {
    if (branch.local.stage != Stage::working) return false;
    Participation& part = branch.participation_of(service);
    part.local.role = role;
    part.begin_enlistment(to_.log);
    return true;
}

bool LocalPath::reach_outcome(Branch& branch, bool commit, ShardLock& lock) const {
    LocalState& local = branch.local;
    if (local.stage != Stage::working || !can_finish_locally(branch, commit)) {
        promote(branch);
        return false;
    }
    if (commit && !decide(branch, lock)) return false;
    local.move_to(commit ? Stage::committed : Stage::aborted);
    if (local.commit_record) to_.outcomes.of(branch.tid).remember(branch.tid, Outcome::undecided);
    return true;
}

std::optional<End> LocalPath::complete(Branch& branch, ShardLock& lock) const {
    if (!branch.is_local()) return {};
    const LocalState& local = branch.local;
    const bool commit = local.stage == Stage::committed;
    const Tid& tid = branch.tid;
    if (local.commit_record && !make_durable(branch, lock)) return {};
    if (!notify_all(branch, lock)) return {};

    End end{.outcome = commit ? Outcome::committed : Outcome::aborted, .cause = {}};
    if (!commit) end.cause = {Reason::requested, tid.birth.node};
    if (local.commit_record) {
        end.cost.outcome.forces = 1;
        to_.stats.of(tid).count_force();
    }
    to_.stats.of(tid).count_outcome(end.outcome);
    to_.outcomes.of(tid).remember(tid, end.outcome);
    to_.table.close_branch(branch);
    return end;
}

// Collects the votes, and logs the commit if one of them needs it. A participant may add entries to
// the list while the mutex is free, so the list is walked by index.
bool LocalPath::decide(Branch& branch, ShardLock& lock) const {
    std::vector<Participation>& parts = branch.participations;
    branch.local.move_to(Stage::voting);
    auto missing = std::ranges::count_if(parts, votes);
    bool needs_record = false;
    for (size_t i = 0; missing > 0; ++i) {
        if (!votes(parts[i])) continue;
        const Actions::Prepare request{branch.tid, parts[i].service, kLocalRequest};
        parts[i].local.is_asked = true;
        lock.unlock();
        const auto vote = to_.participants.ask(request, gates_.of(request.tid));
        lock.lock();
        needs_record |= vote && vote->vote == Vote::recoverable;
        if (!branch.is_local() || !vote || !is_usual(*vote, parts[i]) ||
            (--missing == 0 && needs_record && !log_commit(branch))) {
            promote(branch);
            if (vote) take_vote(*vote, *branch.resumed);
            return false;
        }
        parts[i].local.vote = vote->vote;
    }
    return true;
}

bool LocalPath::is_usual(commit::VoteGiven vote, const Participation& part) const {
    return !to_.participants.check_vote(vote, part.has_records(), false) && !vote.is_overruled &&
           vote.vote != Vote::abort;
}

bool LocalPath::log_commit(Branch& branch) const {
    if (!to_.table.options().can_coordinate) return false;
    const Result<Lsn> lsn = to_.log.append_commit(branch.tid, branch.attached);  // Rule 1.
    if (!lsn) return false;
    branch.note_attached_as_logged();
    branch.local.commit_record = *lsn;
    return true;
}

// Rule 2. After a failed force the machine forces again, and reports that the log has failed.
bool LocalPath::make_durable(Branch& branch, ShardLock& lock) const {
    const bool is_release_due = to_.log.is_release_due(branch.tid);
    const Lsn record = *branch.local.commit_record;
    lock.unlock();
    if (is_release_due) to_.log.release_if_due();
    crash_place("force");
    const bool is_durable = to_.log.force(record).has_value();
    crash_place("forced");
    if (is_durable) to_.acks.send_durable();
    lock.lock();
    if (!is_durable) promote(branch);
    return branch.is_local();
}

bool LocalPath::notify_all(Branch& branch, ShardLock& lock) const {
    std::vector<Participation>& parts = branch.participations;
    const Ending how = branch.local.stage == Stage::committed ? Ending::committed : Ending::aborted;
    const size_t enlisted = parts.size();  // The list may move while the mutex is free.
    for (const bool delayed : {false, true})
        for (size_t i = 0; i < enlisted; ++i) {
            if (is_delayed(parts[i]) != delayed || !needs_outcome(parts[i])) continue;
            const Actions::Notify notification{branch.tid, parts[i].service, how};
            parts[i].is_notified = true;
            lock.unlock();
            to_.participants.notify(notification);
            lock.lock();
            if (!branch.is_local()) {
                stepper_.step(commit::EndDone{branch.tid, notification.service}, *branch.resumed);
                return false;
            }
            parts[i].local.has_ended = true;
        }
    return true;
}

// --- Promotion ----------------------------------------------------------------------------------

void LocalPath::promote(const Tid& tid) const {
    if (Branch* const branch = to_.table.find_branch(tid)) promote(*branch);
}

void LocalPath::promote_all() const {
    for (Branch& branch : to_.table.branches()) promote(branch);
}

void LocalPath::promote(Branch& branch) const {
    if (!branch.is_local() || branch.is_forgotten) return;
    const Stage stage = branch.local.stage;
    branch.local.move_to(Stage::promoted);
    const Tid& tid = branch.tid;
    Actions none;
    stepper_.step(commit::Begin{tid}, none);
    for (const Participation& part : branch.participations) {
        // During the vote, an enlistment stands only for Question::append.
        const uint32_t handlers = stage == Stage::working ? part.enlistments : 0;
        for (uint32_t i = 0; i <= handlers; ++i)
            stepper_.step(commit::Enter{tid, part.service, part.local.role}, none);
        stepper_.step(commit::Leave{tid, part.service}, none);
    }
    CNB_CHECK(none.empty());
    if (stage == Stage::working) return;

    branch.resumed = std::make_unique<Actions>();
    SmallVector<ServiceId, commit::kUsualParticipants> notified;
    for (const Participation& part : branch.participations)
        if (part.is_notified) notified.push_back(part.service);
    if (stage == Stage::aborted)
        stepper_.step(commit::RequestAbort{tid}, *branch.resumed);
    else
        replay_votes(branch);
    replay_notifications(branch);
    for (const Actions::Notify& one : std::exchange(branch.resumed->notifications, {}))
        if (std::ranges::find(notified, one.service) == notified.end())
            branch.resumed->notifications.push_back(one);
}

// A request that the owner's thread has delivered is no longer queued. It keeps kLocalRequest as a
// second number.
void LocalPath::replay_votes(Branch& branch) const {
    const Tid& tid = branch.tid;
    Actions& actions = *branch.resumed;
    const std::optional<Lsn> logged = branch.local.commit_record;
    stepper_.step(commit::RequestCommit{tid}, actions);
    // A vote is outstanding while records are attached, so the transaction can still be doomed.
    if (auto done = branch.log_attached(to_.log); !done) {
        // As for a refused commit record: there may be room when the owner tries again.
        if (done.error().code == Errc::full) done.error().code = Errc::aborted;
        branch.explain_abort(std::move(done.error()));
        stepper_.step(commit::RequestAbort{tid, false}, actions);
    }
    for (Participation& part : branch.participations) {
        if (!part.local.is_asked) continue;
        part.local.request = std::exchange(part.queued_request, 0);
        if (part.local.vote != Vote::none)
            stepper_.step(commit::VoteGiven{tid, part.service, part.local.request, part.local.vote},
                          actions, logged);
    }
}

void LocalPath::replay_notifications(Branch& branch) const {
    for (const bool delayed : {false, true})
        for (const Participation& part : branch.participations)
            if (part.local.has_ended && is_delayed(part) == delayed)
                stepper_.step(commit::EndDone{branch.tid, part.service}, *branch.resumed);
}

void LocalPath::take_vote(commit::VoteGiven vote, Actions& actions) const {
    promote(vote.tid);
    const commit::Transaction* transaction = to_.table.find(vote.tid);
    if (transaction == nullptr) return;
    const Participation& part = to_.table.branch(vote.tid).participation_of(vote.service);
    vote.question = part.request_in_machine(vote.question);
    const commit::Parts& parts = transaction->parts();
    if (!parts.services.is_asked(vote.service, vote.question)) return;
    const bool may_defer =
        vote.vote == Vote::none && parts.participant.may_defer(vote.service, parts.services);
    if (auto alarm = to_.participants.check_vote(vote, part.has_records(), may_defer))
        actions.alarms.push_back(std::move(*alarm));
    stepper_.step(vote, actions);
}

}  // namespace cinnabar::node
