#include "commit/parts.hpp"

#include <utility>

#include "commit/mutant.hpp"

namespace cinnabar::commit {

// Only another node can supply the outcome: this one is prepared, has asked the register, or has
// sent its owner's request to commit.
bool Parts::is_in_doubt() const {
    return coordinator.awaits_register() || participant.is_prepared() ||
           (roles.is_owned_here() && roles.is_committing() && participant.has_voted());
}

// This node has voted and has nothing more to do. An owner still has to request commit.
bool Parts::awaits_end() const {
    return participant.has_voted() && (!roles.is_owned_here() || roles.is_committing());
}

Debts Parts::required_acks(const Step& step) const {
    return Coordinator::required_acks(calls.reports(), roles.owner(), step.node.self);
}

Report Parts::make_report(Outcome outcome, const Step& step) {
    Report report = calls.counts();
    participant.renew_serial(step);
    participant.sign(report);
    // A former owner must remember the transaction until its end, or it could take it for its own
    // again. A caller must too, because no other node knows its callees.
    const bool was_owner = !roles.is_owned_here() && roles.is_former_owner(step.node.self);
    const bool has_callees = !report.made.empty() && !mutant(Mutant::caller_released);
    report.told = services.has_one_phase() || has_callees || was_owner;
    const bool awaits_notice =
        report.vote == Vote::volatile_state || (report.vote == Vote::read_only && report.told);
    report.only_locks = awaits_notice && services.has_only_readers();
    report.has_lock_free_readers =
        report.vote == Vote::recoverable && services.has_lock_free_readers();
    report.released =
        outcome == Outcome::aborted || (participant.vote() == Vote::read_only && !report.told &&
                                        !roles.is_owned_here() && !decides(step));
    return report;
}

// Returns the reports to send towards the coordinator, with this node's own at the end.
ReportList Parts::pass_reports(Outcome outcome, const Step& step) {
    ReportList reports = calls.take_reports();
    reports.push_back(make_report(outcome, step));
    return reports;
}

// Sends the replies that waited for the vote. If this node keeps nothing of the transaction and
// has received no other call, neither end needs to count the call.
void Parts::release_replies(bool is_released, Outcome outcome, const Step& step) {
    for (const CallTag& call : participant.take_held_replies()) {
        ReplyTag reply{.settled = is_released && calls.is_only_call(call.number),
                       .doom = participant.doom()};
        if (!reply.settled && outcome == Outcome::undecided)
            reply.reports = pass_reports(outcome, step);
        reply.needs_relay = cut_off && !is_released && participant.vote() == Vote::read_only;
        step.out.reply(call, std::move(reply), participant.lsn());
    }
}

// Logs the vote if it has to survive a crash. Returns false if the log is full.
bool Parts::log_prepare(const Step& step) {
    return participant.vote() != Vote::recoverable ||
           participant.log_prepare({step.tid, roles.coordinator(),
                                    make_report(Outcome::undecided, step), services.recoverable()},
                                   step);
}

}  // namespace cinnabar::commit
