#include "verify/commit/message_network.hpp"

#include "commit/describe.hpp"

namespace cinnabar::cluster {

void MessageNetwork::on_start(Member& member) {
    for (const auto& other : cluster_.members())
        if (other.get() != &member)
            world_.after(cluster_.draw_delay(),
                         [this, a = member.id(), b = other->id()] { connect(a, b); });
}

void MessageNetwork::end_faults() {
    for (auto& [ends, way] : sessions_) {
        way.silent_until = {};
        if (way.has_lost_data) cut(ends.first, ends.second);
    }
}

bool MessageNetwork::is_lost(NodeId from, NodeId to) {
    auto& [upwards, downwards] = session(from, to).silent_until;
    Time& silent_until = from < to ? upwards : downwards;
    if (world_.chance(faults_.silence))
        silent_until = world_.now() + microseconds(world_.below(kPause));
    return world_.now() < silent_until || world_.chance(faults_.loss);
}

// Each message has a delay of its own. It is lost if the session breaks before it arrives.
void MessageNetwork::carry(NodeId from, NodeId to, const std::function<void(Member&)>& deliver) {
    if (to.value == 0) return;
    Session& way = session(from, to);
    if (!way.is_up) return;
    if (world_.chance(faults_.cut)) return world_.chance(0.1) ? isolate(from) : cut(from, to);
    if (is_lost(from, to)) {
        way.has_lost_data = true;
        return cluster_.say(cluster_.member(from), {}, "sends a message that is lost");
    }
    Member& there = cluster_.member(to);
    world_.after(cluster_.draw_delay(),
                 there.in_this_life([this, &way, &there, number = way.number, deliver] {
                     if (world_.chance(faults_.pause)) {
                         cluster_.take("stands still");
                         cluster_.say(there, {}, "is paused");
                         there.pause_until(world_.now() + microseconds(world_.below(kPause)));
                     }
                     there.when_awake([&way, &there, number, deliver] {
                         if (way.is_up && way.number == number) deliver(there);
                     });
                 }));
}

void MessageNetwork::isolate(NodeId id) {
    for (const auto& other : cluster_.members())
        if (other->id() != id) cut(id, other->id());
}

void MessageNetwork::connect(NodeId a, NodeId b) {
    Session& way = session(a, b);
    Member &one = cluster_.member(a), &other = cluster_.member(b);
    if (way.is_up || !one.is_up() || !other.is_up()) return;
    const NodeLife first = one.life(), second = other.life();
    one.notice_loss(b);
    other.notice_loss(a);
    if (!one.is_up() || !other.is_up()) return;
    way.is_up = true;
    way.has_lost_data = false;
    ++way.number;
    one.meet(b, second);
    if (other.is_up()) other.meet(a, first);
}

void MessageNetwork::cut(NodeId a, NodeId b) {
    Session& way = session(a, b);
    if (!way.is_up) return;
    way.is_up = false;
    cluster_.count_cut();
    for (const auto& [here, there] : {Pair{a, b}, Pair{b, a}}) {
        Member& one = cluster_.member(here);
        world_.after(microseconds(world_.below(kNotice)),
                     one.in_this_life([this, &way, &one, there = there, number = way.number] {
                         one.when_awake([this, &way, &one, there, number] {
                             if (way.number == number) one.notice_loss(there);
                             cluster_.may_operate(one);
                         });
                     }));
    }
    world_.after(microseconds(world_.below(kAway)), [this, a, b] { connect(a, b); });
}

void MessageNetwork::reply(Member& from, const commit::CallTag& call, const commit::ReplyTag& tag) {
    carry(from.id(), cluster_.place_of(call.caller.node), [this, call, tag](Member& there) {
        cluster_.say(there, call.tid,
                     "reply to " + commit::describe(call) + ": " + commit::describe(tag));
        there.call_returned(call, tag);
    });
}

void MessageNetwork::send(Member& from, NodeId name, const commit::Message& message,
                          uint64_t /*key*/) {
    const NodeId to = cluster_.place_of(name);
    const auto deliver = [this, life = from.life(), message](Member& there) {
        cluster_.say(there, std::visit([](const auto& one) { return one.tid; }, message),
                     "received from " + text_of(life) + ": " + commit::describe(message));
        if (cluster_.scenario().shares_forces())
            there.manager().remote().receive_in_round(life, message, 0);
        else
            there.manager().remote().receive(life, message);
    };
    if (to.value == 0 || !session(from.id(), to).is_up) {
        const auto tell = [&from, name, message] {
            from.manager().remote().undelivered(name, message);
        };
        return world_.after(cluster_.draw_delay(),
                            from.in_this_life([&from, tell] { from.when_awake(tell); }));
    }
    carry(from.id(), to, deliver);
    if (world_.chance(faults_.repeat)) carry(from.id(), to, deliver);
}

bool MessageNetwork::call(Member& from, const Tid& tid, const Job& job,
                          std::function<void()> then) {
    const NodeLife callee = from.peer(job.node);
    if (!session(from.id(), job.node).is_up || !callee) return false;
    const auto made = from.manager().remote().make_call(tid, callee, callee.node.has_log());
    if (!made) return false;
    from.expect(made->tag, [then = std::move(then)](const auto&) { then(); });
    carry(from.id(), job.node,
          [this, call = *made, &job](Member& there) { answer(there, call, job); });
    world_.after(kCallTimeout,
                 from.in_this_life([&from, tag = made->tag] { from.call_returned(tag, {}); }));
    return true;
}

void MessageNetwork::answer(Member& callee, const node::Call& call, const Job& job) {
    const commit::CallTag& tag = call.tag;
    cluster_.say(callee, tag.tid, commit::describe(tag));
    const auto admitted = callee.manager().remote().admit(call);
    const node::Services called = cluster_.scenario().shares_forces()
                                      ? node::Services::without_waiting
                                      : node::Services::in_this_thread;
    if (admitted)
        return cluster_.do_job(callee, tag.tid, job, [&callee, tag, called] {
            callee.manager().remote().leave(tag, EarlyVote::leaf, called);
        });
    cluster_.take("refuses a call");
    cluster_.say(callee, tag.tid, "rejects the call: " + admitted.error().message);
    carry(callee.id(), cluster_.place_of(tag.caller.node),
          [tag](Member& there) { there.call_returned(tag, {}); });
}

}  // namespace cinnabar::cluster
