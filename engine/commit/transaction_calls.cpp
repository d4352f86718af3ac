// Calls: counted when they leave, and when their handlers do. Being called is joining.
#include <algorithm>

#include "base/check.hpp"
#include "commit/mutant.hpp"
#include "commit/transaction.hpp"

namespace cinnabar::commit {

// New work makes a vote void. While the vote is under way, only that of the service concerned: else
// one that works through others in order to vote would be asked for ever.
void Transaction::admit(ServiceId id, ServiceClass role, const Step& step) {
    const bool is_void = stage_ == Stage::voted || (stage_ == Stage::voting && early_);
    if (is_void && !mutant(Mutant::vote_stays_valid)) reopen(step);
    auto service = std::ranges::find(services_, id, &Service::id);
    if (service == services_.end()) service = services_.insert(service, {id, role});
    ++service->working;
    ++running_;
    service->answered = false;
    // Who was told that the end begins hears how it ended, if it has worked since.
    service->voided = service->question != 0 || (service->told && !service->through);
    if (service->through) service->told = service->through = false;
}

void Transaction::enter(ServiceId service, ServiceClass role, const Step& step) {
    if (!may_work()) return step.out.refused(tid_, Refusal::ending);
    admit(service, role, step);
}

void Transaction::leave(ServiceId service, const Step& step) {
    count_out(service);
    go_on_voting(step);
}

void Transaction::count_out(ServiceId id) {
    const auto service = std::ranges::find(services_, id, &Service::id);
    CNB_CHECK(service != services_.end() && service->working > 0, {"service", id.value});
    --service->working;
    --running_;
}

void Transaction::make_call(const NodeLife& callee, bool can_coordinate, const Step& step) {
    if (!may_work()) return step.out.refused(tid_, Refusal::ending);
    auto found = std::ranges::find(made_, callee.node, [](const Callee& c) { return c.node.node; });
    if (found == made_.end()) found = made_.insert(made_.end(), {.node = callee});
    if (found->node != callee && !found->calls.empty()) {
        if (!doom_) doom_ = {Reason::restarted, callee.node};
        return step.out.refused(tid_, Refusal::restarted);
    }
    found->node = callee;
    // Others hear its name when it has answered: it would say "aborted" to who asks before this
    // call has come there, and then coordinate. Who has asked others for votes names nobody any
    // more.
    const bool has_asked = std::ranges::any_of(
        asked_, [&](const Asked& one) { return one.node != step.node.self.node; });
    if (owned_ && !coordinator_ && can_coordinate && !has_asked) coordinator_ = callee;
    const bool is_named = knows_ || callee == coordinator_ || mutant(Mutant::named_early);
    const uint32_t number = ++found->last;
    found->calls.insert(number);
    ++found->open;
    ++open_;
    step.out.tagged({tid_, step.node.self, callee, number, is_named ? coordinator_ : NodeLife{}});
}

void Transaction::call_returned(const NodeLife& callee, uint32_t number, const ReplyTag* reply,
                                const Step& step) {
    const auto found = std::ranges::find(made_, callee, &Callee::node);
    if (found == made_.end() || found->open == 0) return;
    --found->open;
    --open_;
    if (reply != nullptr) {
        knows_ |= callee == coordinator_;
        if (reply->settled) found->calls.erase(number);
        if (!doom_ && !is_prepared()) doom_ = reply->doom;
        for (const Report& report : reply->reports) reports_.merge(report);
    }
    go_on_voting(step);
}

void Transaction::call_arrived(const CallTag& tag, ServiceId service, ServiceClass role,
                               const Step& step) {
    if (outcome_ != Outcome::undecided || expired_ || deciding_)
        return step.out.refused(tid_, Refusal::ending);
    if (life_ != step.node.self) return step.out.refused(tid_, Refusal::restarted);
    if (!coordinator_) coordinator_ = tag.coordinator;
    if (tag.coordinator && tag.coordinator != coordinator_) {
        step.out.alarm(tid_, "a call names another coordinator");
        return step.out.refused(tid_, Refusal::unknown);
    }
    auto caller = std::ranges::find(heard_, tag.caller, &Edge::node);
    if (caller == heard_.end()) caller = heard_.insert(heard_.end(), {tag.caller, {}});
    if (!caller->calls.insert(tag.number)) return step.out.refused(tid_, Refusal::duplicate);
    admit(service, role, step);
    step.out.admitted(tag);
}

void Transaction::handler_left(const CallTag& tag, ServiceId service, EarlyVote early,
                               const Step& step) {
    count_out(service);
    if (outcome_ != Outcome::undecided) {
        step.out.reply(tag, {.doom = cause_}, {});
        return end_services(step);
    }
    // A vote that needs nobody's answer always rides along. Others need a coordinator, since the
    // voter is bound.
    const bool no_question = !has_role(ServiceClass::two_phase);
    const bool allowed = early == EarlyVote::always || (early == EarlyVote::leaf && made_.empty());
    if (idle() && !leads(step) && !asked_by_ && !doom_ &&
        (no_question || (allowed && coordinator_))) {
        held_.push_back(tag);
        start_vote(true, step);
        return go_on_voting(step);
    }
    if (leads(step))
        step.out.reply(tag, {.doom = doom_}, {});  // it keeps what it knows
    else
        step.out.reply(tag, {.doom = doom_, .reports = pass_reports(step)}, {});
    go_on_voting(step);
}

bool Transaction::has_service(ServiceId id) const {
    return std::ranges::find(services_, id, &Service::id) != services_.end();
}
bool Transaction::has_called(NodeId node) const {
    return std::ranges::find(made_, node, [](const Callee& c) { return c.node.node; }) !=
           made_.end();
}
bool Transaction::has_role(ServiceClass role) const {
    return std::ranges::find(services_, role, &Service::role) != services_.end();
}

}  // namespace cinnabar::commit
