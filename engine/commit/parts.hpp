// The parts of one transaction at one node. Each owns its state and knows nothing of the others:
//
//   Roles        which node owns the transaction, and which coordinates it
//   CallTracker  the calls received and made, and the reports of other nodes
//   Enlistments  the local services: their handlers, votes and notifications
//   Participant  this node's vote, and its prepare and outcome records
//   Coordinator  vote requests, the commit record, and pending acknowledgements
//
// Both phases of the protocol use them, and this node's report, which combines several.
#pragma once

#include "commit/call_tracker.hpp"
#include "commit/coordinator.hpp"
#include "commit/enlistments.hpp"
#include "commit/participant.hpp"
#include "commit/roles.hpp"
#include "commit/step.hpp"

namespace cinnabar::commit {

struct Parts {
    Roles roles;
    CallTracker calls = CallTracker();
    Enlistments services = Enlistments();
    Participant participant = Participant();
    Coordinator coordinator = Coordinator();
    bool cut_off = false;  // A reply has left while the coordinator could not be asked.

    bool is_idle() const { return services.running_handlers() == 0 && !calls.has_open_calls(); }
    // Returns whether this node collects the votes and has not left the decision to the register.
    bool decides(const Step& step) const {
        return roles.is_coordinator(step.node.self) && !coordinator.awaits_register();
    }
    bool is_in_doubt() const;
    bool awaits_end() const;
    // Returns whether this node is prepared only because its services hold locks.
    bool holds_only_locks() const {
        return participant.is_prepared() && participant.vote() == Vote::volatile_state &&
               services.has_only_readers();
    }
    Debts required_acks(const Step& step) const;

    // `outcome` is what this node knows so far.
    Report make_report(Outcome outcome, const Step& step);
    ReportList pass_reports(Outcome outcome, const Step& step);
    void release_replies(bool is_released, Outcome outcome, const Step& step);
    bool log_prepare(const Step& step);
};

// A step, with the parts of the transaction whose turn it is.
struct Turn : Step {
    Parts& parts;
};

}  // namespace cinnabar::commit
