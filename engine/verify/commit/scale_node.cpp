#include "verify/commit/scale_node.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"
#include "node/ack_queue.hpp"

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

void ScaleNode::flush_acks() {
    after_force(std::exchange(last_acknowledged_, {}), [this, acks = std::exchange(acks_, {})] {
        for (const auto& [to, packet] : acks) outside_.send(life_, to, packet);
    });
}

void ScaleNode::force(Lsn lsn) {
    ++forces_;
    log_.force(lsn);
}

// Acknowledgements are delayed and sent together, as in node::AckQueue.
void ScaleNode::send(NodeId to, commit::Message message, Lsn after) {
    if (!std::holds_alternative<commit::Acknowledged>(message) || after.value == 0)
        return after_force(after, [this, to, packet = Packet{std::move(message)}] {
            outside_.send(life_, to, packet);
        });
    if (acks_.empty()) world_.after(node::AckQueue::kDelay, [this] { flush_acks(); });
    acks_[to].push_back(std::move(message));
    last_acknowledged_ = std::max(last_acknowledged_, after);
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
