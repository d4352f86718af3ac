#include "node/stepper.hpp"

#include <string>

#include "node/records.hpp"

namespace cinnabar::node {

Stepper::Answer Stepper::step(const commit::Event& event, Actions& actions) {
    Answer answer;
    answer_ = &answer;
    actions_ = &actions;
    to_.table.step(event, *this);
    answer_ = nullptr;
    actions_ = nullptr;
    forced_phase_ = nullptr;
    return answer;
}

// --- The log ------------------------------------------------------------------------------------

std::optional<Lsn> Stepper::append(const commit::Record& record) {
    const std::optional<Lsn> lsn = to_.log.append(record);
    if (!lsn) return {};
    actions_->release_log |= to_.log.is_release_due();
    if (to_.outcomes.is_foreign_outcome(record))
        to_.outcomes.add_logged(tid_of(record), *lsn, to_.log.pool().stream().low_water());
    if (std::holds_alternative<commit::WrittenOff>(record)) {
        forced_phase_ = nullptr;  // The record belongs to no transaction.
    } else {
        Cost& cost = to_.table.branch(tid_of(record)).cost;
        forced_phase_ =
            std::holds_alternative<commit::Prepared>(record) ? &cost.votes : &cost.outcome;
    }
    return lsn;
}

void Stepper::force(Lsn lsn) {
    if (forced_phase_ != nullptr) ++forced_phase_->forces;
    to_.stats.count_force();
    actions_->wait_for(lsn);
}

// --- Other nodes --------------------------------------------------------------------------------

void Stepper::send(NodeId to, commit::Message message, Lsn after) {
    Branch* const branch = to_.table.find_branch(subject_of(message));
    if (branch != nullptr) branch->count(message);
    to_.stats.count_sent(message);
    // An acknowledgement is not urgent, so it does not cause a force.
    if (std::holds_alternative<commit::Acknowledged>(message))
        return to_.acks.add(to, std::move(message), after);
    actions_->wait_for(after);
    if (auto* handed = std::get_if<commit::HandedOver>(&message)) {
        handed->time_left = to_.timers.time_left(to_.table.branch(handed->tid).timers);
        handed->key = branch->key;
    }
    actions_->sends.push_back({to, std::move(message), branch == nullptr ? 0 : branch->key});
}

void Stepper::reply(const commit::CallTag& call, commit::ReplyTag reply, Lsn after) {
    actions_->wait_for(after);
    actions_->replies.push_back({call, std::move(reply)});
}

// --- Participants and the owner -----------------------------------------------------------------

void Stepper::ask_vote(const Tid& tid, ServiceId service, uint32_t question, bool early) {
    to_.table.branch(tid).participation_of(service).queued_request = question;
    actions_->prepares.push_back({tid, service, question, early});
}

void Stepper::end(const Tid& tid, ServiceId service, Ending how, Lsn after) {
    actions_->wait_for(after);
    if (how != Ending::begins) to_.table.branch(tid).participation_of(service).is_notified = true;
    actions_->notifications.push_back({tid, service, how});
}

void Stepper::finished(const Tid& tid, Outcome outcome, Cause cause, Lsn after) {
    actions_->wait_for(after);
    actions_->finishes.push_back({tid, {outcome, cause}});
    to_.outcomes.remember(tid, Outcome::undecided);  // The outcome is not durable yet.
}

void Stepper::handed_over(const Tid& tid) {
    if (!to_.on_handed_over) return;
    Branch& branch = to_.table.branch(tid);
    branch.has_owner = true;
    branch.is_adopted = true;
    to_.executor.run_soon([this, &branch] { to_.on_handed_over(branch); });
}

void Stepper::alarm(const Tid& tid, const char* what) {
    actions_->alarms.push_back("transaction " + text_of(tid) + ": " + what);
}

// --- The lifetime of a branch -------------------------------------------------------------------

// The machine calls this for every new transaction. It does not know the deadline, which the
// manager sets after the step.
void Stepper::watch_deadline(const Tid& tid) {
    to_.table.open_branch(tid);
}

void Stepper::retry_later(const Tid& tid) {
    const bool awaits_acks = !to_.table.find(tid)->owed().empty();
    to_.timers.schedule_retry(to_.table.branch(tid).timers, awaits_acks
                                                                ? TimerQueue::Retry::outcome
                                                                : TimerQueue::Retry::request);
}

void Stepper::forgotten(const Tid& tid) {
    const commit::Transaction& transaction = *to_.table.find(tid);
    Branch& branch = to_.table.branch(tid);
    const Outcome outcome = transaction.outcome();
    const NodeId client = std::exchange(branch.client, {});
    // A standing transaction always aborts, and counts neither as an abort nor against a limit.
    if (!branch.is_standing) {
        if (outcome != Outcome::undecided) to_.stats.count_outcome(outcome);
        if (client.value != 0) {
            to_.admission.on_closed(client);
            if (outcome == Outcome::aborted &&
                transaction.coordinator() == to_.table.options().self)
                to_.outcomes.remember_coordinated_abort(tid);
        }
    }
    if (branch.has_inherited_resources)
        actions_->notifications.push_back(to_.participants.reclaim_inherited(tid));
    to_.log.forget(tid);
    to_.table.close_branch(branch);
}

}  // namespace cinnabar::node
