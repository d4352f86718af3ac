// What the two short paths have in common. The caller holds the mutex of the transaction's shard,
// unless a function says otherwise.
#pragma once

#include <optional>

#include "node/stepper.hpp"

namespace cinnabar::node {

// Enlists the participant. Returns false if only the state machine can answer.
inline bool enlist_on_short_path(Branch& branch, ServiceId service, ServiceClass role,
                                 const NodeLog& log) {
    if (branch.path.stage != ShortState::Stage::working) return false;
    Participation& part = branch.participation_of(service);
    part.path.role = role;
    part.begin_enlistment(log);
    return true;
}

// Whether the vote lets the transaction go on, and matches what the participant has done.
bool is_usual_vote(const Stepper::Targets& to, commit::VoteGiven vote, const Participation& part,
                   bool is_early);

// Call it without the mutex. Returns false if the log has failed.
bool force_record(const Stepper::Targets& to, Lsn record, bool is_release_due);

// Notifies the participants in turn, and releases the mutex for each. If the transaction is
// promoted meanwhile, it returns the participant that has just finished, which the machine must be
// told.
std::optional<ServiceId> notify_in_turn(const Stepper::Targets& to, Branch& branch,
                                        ShardLock& lock);

}  // namespace cinnabar::node
