#include "verify/commit/scale_node.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"

namespace cinnabar::cluster {

Tid ScaleNode::begin() {
    step(commit::Begin{});
    return begun_;
}

commit::CallTag ScaleNode::make_call(const Tid& tid, const NodeLife& callee) {
    step(commit::MakeCall{tid, callee});
    return tagged_;
}

void ScaleNode::handle(const commit::CallTag& call, EarlyVote early) {
    constexpr ServiceId kParticipant{1};
    step(commit::CallArrived{call, kParticipant});
    log_.append();
    step(commit::HandlerLeft{call, kParticipant, early});
}

void ScaleNode::after_force(Lsn lsn, Task then) {
    log_.force(lsn);
    log_.when_durable(lsn, std::move(then));
}

// As in node::AckQueue, an acknowledgement waits for the force of another transaction, and the node
// forces the log itself after a delay.
void ScaleNode::flush_later(Lsn lsn) {
    constexpr std::chrono::milliseconds kDelay{10};
    if (!flush_) world_.after(kDelay, [this] { log_.force(*std::exchange(flush_, {})); });
    flush_ = std::max(flush_.value_or(lsn), lsn);
}

void ScaleNode::force(Lsn lsn) {
    ++forces_;
    log_.force(lsn);
}

void ScaleNode::send(NodeId to, commit::Message message, Lsn after) {
    if (std::holds_alternative<commit::Acknowledged>(message))
        flush_later(after);
    else
        log_.force(after);
    log_.when_durable(
        after, [this, to, message = std::move(message)] { outside_.send(life_, to, message); });
}

void ScaleNode::reply(const commit::CallTag& call, commit::ReplyTag reply, Lsn after) {
    after_force(after, [this, call, reply = std::move(reply)] { outside_.reply(call, reply); });
}

void ScaleNode::ask_vote(const Tid& tid, ServiceId service, uint32_t question, bool) {
    const commit::VoteGiven vote{tid, service, question, Vote::recoverable};
    world_.at(world_.now(), [this, vote] { step(vote); });
}

void ScaleNode::end(const Tid& tid, ServiceId service, Ending how, Lsn after) {
    CNB_CHECK(how == Ending::committed, {"transaction", tid.sequence});
    after_force(after, [this, tid, service] { step(commit::EndDone{tid, service}); });
}

void ScaleNode::finished(const Tid& tid, Outcome outcome, Cause, Lsn after) {
    CNB_CHECK(outcome == Outcome::committed, {"transaction", tid.sequence});
    // As in node::Manager, the outcomes leave before the owner continues.
    after_force(after,
                [this, tid] { world_.at(world_.now(), [this, tid] { outside_.committed(tid); }); });
}

void ScaleNode::refused(const Tid& tid, commit::Refusal why) {
    CNB_CHECK(false, {"transaction", tid.sequence}, {"refusal", static_cast<uint64_t>(why)});
}

void ScaleNode::alarm(const Tid& tid, const char*) {
    CNB_CHECK(false, {"transaction", tid.sequence});
}

}  // namespace cinnabar::cluster
