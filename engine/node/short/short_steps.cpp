#include "node/short/short_steps.hpp"

#include "base/crash_place.hpp"

namespace cinnabar::node {

bool is_usual_vote(const Stepper::Targets& to, commit::VoteGiven vote, const Participation& part,
                   bool is_early) {
    return !to.participants.check_vote(vote, part.has_records(), is_early) && !vote.is_overruled &&
           vote.vote != Vote::abort;
}

bool force_record(const Stepper::Targets& to, Lsn record, bool is_release_due) {
    if (is_release_due) to.log.release_if_due();
    crash_place("force");
    const bool is_durable = to.log.force(record).has_value();
    crash_place("forced");
    return is_durable;
}

std::optional<ServiceId> notify_in_turn(const Stepper::Targets& to, Branch& branch,
                                        ShardLock& lock) {
    std::vector<Participation>& parts = branch.participations;
    const Ending how =
        branch.path.stage == ShortState::Stage::committed ? Ending::committed : Ending::aborted;
    const size_t enlisted = parts.size();  // The list may move while the mutex is free.
    for (const bool delayed : {false, true})
        for (size_t i = 0; i < enlisted; ++i) {
            const ServiceClass role = parts[i].path.role;
            if ((role == ServiceClass::delayed) != delayed || !parts[i].needs_outcome() ||
                parts[i].path.has_ended)
                continue;
            const Actions::Notify notification{branch.tid, parts[i].service, how};
            parts[i].is_notified = parts[i].path.is_notified = true;
            lock.unlock();
            to.participants.notify(notification);
            lock.lock();
            if (!branch.is_short()) return notification.service;
            parts[i].path.has_ended = true;
        }
    return {};
}

}  // namespace cinnabar::node
