// The end of a transaction at a node: others are told, services are told, debts are paid, and it is
// forgotten.
#include <algorithm>
#include <utility>

#include "commit/mutant.hpp"
#include "commit/transaction.hpp"

namespace cinnabar::commit {

void Transaction::ended(const NodeLife& from, const Ended& message, const Step& step) {
    // "No record" does not mean abort for who may have been forgotten: who was restored from a
    // copy, and heard the end before; and who has no log, and was given up.
    const bool is_register = from.node == step.node.decision_register;
    const bool is_presumed =
        message.outcome == Outcome::aborted && message.cause.reason == Reason::unknown;
    if (is_presumed && is_prepared() && step.node.may_miss(life_)) return need_operator(step);
    if (is_presumed && is_prepared() && is_register && !step.node.self.node.has_log())
        return unanswered(from, {tid_, Answer::forgotten}, step);
    if (resolved_) return learn_truth(from, message, step);
    if (outcome_ != Outcome::undecided) {
        // "No record" is what a late question hears when all have acknowledged.
        if (outcome_ != message.outcome && !is_presumed) step.out.alarm(tid_, kToldOtherwise);
        return;
    }
    if (deciding_) {
        if (is_register) decided(message.outcome, step);
        return;
    }
    const bool may_decide =
        is_register || from.node == coordinator_.node || from == owner_ || !coordinator_;
    if (message.outcome == Outcome::committed) {
        if (stage_ != Stage::voted || vote_ == Vote::abort || leads(step))
            return step.out.alarm(tid_, "told to commit without a vote");
        if (is_prepared() && step.node.may_miss(life_)) step.out.alarm(tid_, kNotInCopy);
        if (is_prepared() || owned_) owe(from, step);
        return conclude(Outcome::committed, {}, step);
    }
    // The owner's abort is final, since it has not asked for commit; so is any where nobody named a
    // coordinator, since nobody is prepared then. Else a node that had not voted has given up.
    if (may_decide || (!leads(step) && !is_prepared())) return abort(message.cause, from, step);
    if (!leads(step)) return ask_coordinator(step);
    if (!doom_) doom_ = message.cause;
    if (committing_) abort(doom_, {}, step);
}

// An acknowledgement to whoever told the outcome. The decision register hears of the coordinator
// when all have it.
void Transaction::owe(const NodeLife& told_by, const Step& step) {
    owing_ = told_by.node == step.node.decision_register ? coordinator_.node : told_by.node;
    if (owing_ == step.node.self.node) owing_ = {};
}

// `told_by` knows already; none: this node decides, since it coordinates, owns the transaction, or
// has not voted.
void Transaction::abort(Cause cause, const NodeLife& told_by, const Step& step) {
    for (const NodeLife& node : who_hears_of_an_abort(!told_by, step))
        if (node.node != told_by.node)
            step.out.send(node.node, Ended{tid_, Outcome::aborted, cause}, outcome_lsn_);
    doom_ = cause;
    conclude(Outcome::aborted, cause, step);
    if (asked_by_ && asked_by_ != step.node.self && !told_by)
        step.out.send(asked_by_.node, Voted{tid_, {report(step)}}, {});
}

// The word goes from caller to callee, where there is always a session. The coordinator and the
// owner, whom all believe, also tell whomever else they know of.
std::vector<NodeLife> Transaction::who_hears_of_an_abort(bool decides, const Step& step) const {
    std::vector<NodeLife> nodes;
    const auto add = [&](const NodeLife& node) {
        const Report* report = reports_.find(node.node);
        if (node.node != step.node.self.node && (report == nullptr || !report->released) &&
            std::ranges::find(nodes, node) == nodes.end())
            nodes.push_back(node);
    };
    for (const Callee& callee : made_)
        if (!callee.calls.empty()) add(callee.node);
    if (!owned_ && coordinator_.node != step.node.self.node) return nodes;
    for (const NodeLife& inquirer : inquirers_) add(inquirer);
    for (const Report& report : reports_) {
        add(report.node);
        for (const Edge& edge : report.made) add(edge.node);
    }
    if (leads(step)) add(owner_);  // former ones have a report
    if (decides && owned_ && !former_owners_.empty()) add(coordinator_);  // it never called it
    return nodes;
}

void Transaction::conclude(Outcome outcome, Cause cause, const Step& step) {
    // A voter's note for its own restart. Not forced: without it the node asks again. Where the log
    // takes none it has heard nothing: who acknowledges must not ask again.
    if (vote_lsn_.value != 0) {
        const auto lsn = step.out.append(Decided{tid_, outcome, {}});
        if (!lsn) return step.out.retry_later(tid_);
        vote_lsn_ = *lsn;
    }
    outcome_ = outcome;
    cause_ = cause;
    ending_ = outcome == Outcome::committed ? Ending::committed : Ending::aborted;
    answer_held(false, step);  // nobody waits for a vote any more
    if (owned_) step.out.finished(tid_, outcome, cause, outcome_lsn_);
    end_services(step);
}

void Transaction::end_services(const Step& step) {
    const auto needs_none = [&](const Service& service) {
        return service.role == ServiceClass::stateless ||
               (service.role == ServiceClass::two_phase && service.answered &&
                (service.vote == Vote::read_only || service.vote == Vote::abort));
    };
    // The class `delayed` comes last. Who still works, and may do what has to be undone, is told
    // when it is through; so is who is thinking about its vote. They hold up nobody else: they may
    // wait for a lock that another one gives up now.
    for (const bool last : {false, true}) {
        for (Service& service : services_) {
            const bool is_last = service.role == ServiceClass::delayed;
            if (service.told || service.working > 0 || service.question != 0 || is_last != last)
                continue;
            service.told = true;
            service.through = needs_none(service);
            if (!service.through) step.out.end(tid_, service.id, ending_, outcome_lsn_);
        }
        if (!std::ranges::all_of(services_, [&](const Service& service) {
                return service.through || (service.role == ServiceClass::delayed && !last);
            }))
            return;
    }
    // The acknowledgement gives away the coordinator's answer: what says it here is durable first.
    if (const NodeId owing = std::exchange(owing_, {}); owing.value != 0)
        step.out.send(owing, Acknowledged{tid_},
                      mutant(Mutant::acknowledged_early) ? Lsn{} : vote_lsn_);
    over_ = owed_.empty() && !resolved_;
}

void Transaction::end_done(ServiceId id, const Step& step) {
    const auto service = std::ranges::find(services_, id, &Service::id);
    if (service == services_.end() || !service->told || service->through) return;
    if (std::exchange(service->voided, false))
        service->told = false;
    else
        service->through = true;
    if (outcome_ != Outcome::undecided) end_services(step);
}

void Transaction::acknowledged(const NodeLife& from, const Step& step) {
    if (mutant(Mutant::debts_forgotten)) owed_.resize(1, {from});
    if (std::erase_if(owed_, [&](const Debt& debt) { return debt.node.node == from.node; }) == 0 ||
        !owed_.empty())
        return;
    forget_debts(step);
    end_services(step);
}

// All are paid.
void Transaction::forget_debts(const Step& step) {
    const Place place = std::exchange(debts_in_, Place::nowhere);
    if (place == Place::log) step.out.append(Forgotten{tid_});
    // What it says is noted here, too, for this node's own services.
    if (place == Place::decision_register)
        step.out.send(step.node.decision_register, Acknowledged{tid_}, vote_lsn_);
}

}  // namespace cinnabar::commit
