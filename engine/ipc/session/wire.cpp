#include "ipc/session/wire.hpp"

#include <algorithm>
#include <type_traits>
#include <utility>

#include "base/check.hpp"
#include "ipc/relay/route.hpp"
#include "ipc/session/message_arena.hpp"

namespace cinnabar::ipc {

namespace {

constexpr uint64_t kNodesEnd = uint64_t{1} << 48;
constexpr uint64_t kSequencesEnd = commit::kOfNoTransaction;
// Of a transaction's time: a year. More would not fit a clock.
constexpr uint64_t kTimeLeftMax = uint64_t{366} * 24 * 3600 * 1000;

// --- to the wire --------------------------------------------------------------------------------

void write(v1::Life& out, const NodeLife& life) {
    out.set_node(life.node.value);
    out.set_incarnation(life.incarnation);
}
void write(v1::Tid& out, const Tid& tid) {
    write(*out.mutable_birth(), tid.birth);
    out.set_sequence(tid.sequence);
}
void write(v1::Cause& out, const Cause& cause) {
    out.set_reason(static_cast<uint32_t>(cause.reason));
    out.set_node(cause.node.value);
    out.set_service(cause.service.value);
}
void write(v1::Edge& out, const commit::Edge& edge) {
    write(*out.mutable_node(), edge.node);
    for (const commit::CallSet::Run& run : edge.calls.runs()) {
        out.add_runs(run.first);
        out.add_runs(run.last);
    }
}
void write(v1::Report& out, const commit::Report& report);

template <class Wire, class Plain>
void write_all(google::protobuf::RepeatedPtrField<Wire>& out, const std::vector<Plain>& all) {
    out.Reserve(static_cast<int>(all.size()));
    for (const Plain& one : all) write(*out.Add(), one);
}

void write(v1::Report& out, const commit::Report& report) {
    write(*out.mutable_node(), report.node);
    out.set_serial(report.serial);
    out.set_vote(static_cast<uint32_t>(report.vote));
    out.set_released(report.released);
    out.set_anew(report.anew);
    out.set_told(report.told);
    if (report.cause) write(*out.mutable_cause(), report.cause);
    write_all(*out.mutable_heard(), report.heard);
    write_all(*out.mutable_made(), report.made);
}

void write(v1::Message& whole, const commit::Prepare& message) {
    v1::Prepare& out = *whole.mutable_prepare();
    write(*out.mutable_tid(), message.tid);
    write(*out.mutable_coordinator(), message.coordinator);
}
void write(v1::Message& whole, const commit::Voted& message) {
    v1::Voted& out = *whole.mutable_voted();
    write(*out.mutable_tid(), message.tid);
    write_all(*out.mutable_reports(), message.reports);
}
void write(v1::Message& whole, const commit::Commit& message) {
    v1::Commit& out = *whole.mutable_commit();
    write(*out.mutable_tid(), message.tid);
    write(*out.mutable_coordinator(), message.coordinator);
    write_all(*out.mutable_reports(), message.reports);
}
void write(v1::Message& whole, const commit::Ended& message) {
    v1::Ended& out = *whole.mutable_ended();
    write(*out.mutable_tid(), message.tid);
    out.set_outcome(static_cast<uint32_t>(message.outcome));
    write(*out.mutable_cause(), message.cause);
    write(*out.mutable_voter(), message.voter);
}
void write(v1::Message& whole, const commit::Acknowledged& message) {
    write(*whole.mutable_acknowledged()->mutable_tid(), message.tid);
    whole.mutable_acknowledged()->set_is_mismatch(message.is_mismatch);
}
void write(v1::Message& whole, const commit::Inquiry& message) {
    v1::Inquiry& out = *whole.mutable_inquiry();
    write(*out.mutable_tid(), message.tid);
    write(*out.mutable_coordinator(), message.coordinator);
    out.set_is_prepared(message.is_prepared);
    out.set_is_owner(message.is_owner);
    write(*out.mutable_voter(), message.voter);
}
void write(v1::Message& whole, const commit::Unanswered& message) {
    v1::Unanswered& out = *whole.mutable_unanswered();
    write(*out.mutable_tid(), message.tid);
    out.set_answer(static_cast<uint32_t>(message.answer));
}
void write(v1::Message& whole, const commit::HandedOver& message) {
    v1::HandedOver& out = *whole.mutable_handed_over();
    write(*out.mutable_tid(), message.tid);
    write(*out.mutable_coordinator(), message.coordinator);
    write(*out.mutable_owner(), message.owner);
    write_all(*out.mutable_former_owners(), message.former_owners);
    write_all(*out.mutable_reports(), message.reports);
    out.set_time_left_ms(static_cast<uint64_t>(std::max<int64_t>(message.time_left.count(), 0)));
    out.set_key(message.key);
}
// Only the decision register receives this message, and not through a session.
void write(v1::Message&, const commit::Decide& message) {
    CNB_CHECK(false, {"transaction", message.tid.sequence});
}

// --- from the wire ------------------------------------------------------------------------------

// Reads what another process says, and remembers whether any of it cannot be.
class WireReader {
  public:
    bool is_right() const { return is_right_; }

    uint64_t below(uint64_t value, uint64_t end) {
        is_right_ = is_right_ && value < end;
        return is_right_ ? value : 0;
    }
    template <class E>
    E choice(uint32_t value, E last) {
        return static_cast<E>(below(value, static_cast<uint64_t>(last) + 1));
    }
    std::chrono::milliseconds time_left(uint64_t value) {
        return std::chrono::milliseconds(std::min(value, kTimeLeftMax));
    }

    // Perhaps none.
    NodeLife life(const v1::Life& life) {
        return {{below(life.node(), kNodesEnd)}, life.incarnation()};
    }
    NodeLife some_life(const v1::Life& stated) {
        const NodeLife read = life(stated);
        is_right_ = is_right_ && read;
        return read;
    }
    // Perhaps none. A client that could name itself would commit whatever it likes.
    NodeLife coordinator(const v1::Life& stated) {
        const NodeLife read = life(stated);
        is_right_ = is_right_ && read.node.has_log();
        return read;
    }
    Tid tid(const v1::Tid& stated) {
        const Tid read{some_life(stated.birth()), below(stated.sequence(), kSequencesEnd)};
        is_right_ = is_right_ && read;
        return read;
    }
    Cause cause(const v1::Cause& cause) {
        return {choice(cause.reason(), Reason::operated),
                {below(cause.node(), kNodesEnd)},
                {static_cast<uint16_t>(below(cause.service(), 1 << 16))}};
    }
    NodeLife read(const v1::Life& stated) { return some_life(stated); }
    commit::Edge read(const v1::Edge& stated) {
        commit::Edge edge{some_life(stated.node()), {}};
        is_right_ = is_right_ && stated.runs_size() % 2 == 0;
        uint64_t free = 1;  // runs are in order, and do not touch
        for (int i = 0; is_right_ && i < stated.runs_size(); i += 2) {
            const commit::CallSet::Run run{stated.runs(i), stated.runs(i + 1)};
            is_right_ = run.first >= free && run.last >= run.first;
            if (is_right_) edge.calls.add(run);
            free = uint64_t{run.last} + 2;
        }
        return edge;
    }
    commit::Report read(const v1::Report& report) {
        // The coordinator aborts by the cause.
        if (report.vote() == static_cast<uint32_t>(Vote::abort) && report.cause().reason() == 0)
            is_right_ = false;
        return {.node = some_life(report.node()),
                .serial = report.serial(),
                .vote = choice(report.vote(), Vote::abort),
                .released = report.released(),
                .anew = report.anew(),
                .told = report.told(),
                .cause = cause(report.cause()),
                .heard = all<commit::Edge>(report.heard()),
                .made = all<commit::Edge>(report.made())};
    }
    template <class Plain, class Wire>
    std::vector<Plain> all(const google::protobuf::RepeatedPtrField<Wire>& stated) {
        std::vector<Plain> all;
        all.reserve(static_cast<size_t>(stated.size()));
        for (const Wire& one : stated) all.push_back(read(one));
        return all;
    }

  private:
    bool is_right_ = true;
};

std::optional<commit::Message> read(WireReader& in, const v1::Message& whole) {
    switch (whole.content_case()) {
        case v1::Message::kPrepare: {
            const v1::Prepare& stated = whole.prepare();
            return commit::Prepare{in.tid(stated.tid()), in.coordinator(stated.coordinator())};
        }
        case v1::Message::kVoted:
            return commit::Voted{in.tid(whole.voted().tid()),
                                 in.all<commit::Report>(whole.voted().reports())};
        case v1::Message::kCommit: {
            const v1::Commit& stated = whole.commit();
            return commit::Commit{in.tid(stated.tid()), in.some_life(stated.coordinator()),
                                  in.all<commit::Report>(stated.reports())};
        }
        case v1::Message::kEnded: {
            const v1::Ended& stated = whole.ended();
            if (stated.outcome() == static_cast<uint32_t>(Outcome::undecided)) return {};
            return commit::Ended{in.tid(stated.tid()),
                                 in.choice(stated.outcome(), Outcome::aborted),
                                 in.cause(stated.cause()), in.life(stated.voter())};
        }
        case v1::Message::kAcknowledged:
            return commit::Acknowledged{in.tid(whole.acknowledged().tid()),
                                        whole.acknowledged().is_mismatch()};
        case v1::Message::kInquiry: {
            const v1::Inquiry& stated = whole.inquiry();
            return commit::Inquiry{in.tid(stated.tid()), in.some_life(stated.coordinator()),
                                   stated.is_prepared(), in.life(stated.voter()),
                                   stated.is_owner()};
        }
        case v1::Message::kUnanswered:
            return commit::Unanswered{
                in.tid(whole.unanswered().tid()),
                in.choice(whole.unanswered().answer(), commit::Answer::detached)};
        case v1::Message::kHandedOver: {
            const v1::HandedOver& stated = whole.handed_over();
            if (stated.coordinator().node() == 0 || stated.former_owners().empty()) return {};
            return commit::HandedOver{in.tid(stated.tid()),
                                      in.coordinator(stated.coordinator()),
                                      in.some_life(stated.owner()),
                                      in.all<NodeLife>(stated.former_owners()),
                                      in.all<commit::Report>(stated.reports()),
                                      in.time_left(stated.time_left_ms()),
                                      stated.key()};
        }
        default: return {};
    }
}

}  // namespace

void encode(const commit::Message& message, v1::Message& out) {
    std::visit([&](const auto& one) { write(out, one); }, message);
}

std::optional<commit::Message> decode(const v1::Message& stated) {
    WireReader in;
    auto message = read(in, stated);
    if (!in.is_right()) return {};
    return message;
}

void encode(const Addresses& addresses, StatedAddresses& out) {
    for (const auto& [node, where] : addresses) {
        v1::Address& one = *out.Add();
        one.set_node(node.value);
        one.set_address(where.address);
        for (const NodeId between : where.via) one.add_via(between.value);
    }
}
Addresses decode(const StatedAddresses& stated) {
    Addresses addresses;
    for (const v1::Address& one : stated) {
        WireReader in;
        const NodeId node{in.below(one.node(), kNodesEnd)};
        Whereabouts where{one.address()};
        for (const uint64_t between : one.via())  // a longer one is no more passable
            if (where.via.size() < kRouteMax) where.via.push_back({in.below(between, kNodesEnd)});
        if (in.is_right() && where.address.size() <= node::kNameBytesMax &&
            route_at(where.address).empty())
            addresses.emplace(node, std::move(where));
    }
    return addresses;
}

v1::Life encode(const NodeLife& life) {
    v1::Life out;
    write(out, life);
    return out;
}
std::optional<NodeLife> decode(const v1::Life& stated) {
    WireReader in;
    const NodeLife life = in.some_life(stated);
    if (!in.is_right()) return {};
    return life;
}

void encode(const node::RestoreCheck::Evidence& evidence, v1::Evidence& out) {
    for (const Tid& tid : evidence.commits) write(*out.add_commits(), tid);
    out.set_is_complete(evidence.is_complete);
}

void encode(const node::RestoreCheck::Finding& finding, v1::Finding& out) {
    for (const Tid& tid : finding.missing) write(*out.add_missing(), tid);
    out.set_may_lack_others(finding.may_lack_others);
    out.set_is_uncertain(finding.is_uncertain);
}

std::optional<node::RestoreCheck::Evidence> decode(const v1::Evidence& stated) {
    WireReader in;
    node::RestoreCheck::Evidence evidence{{}, stated.is_complete()};
    for (const v1::Tid& tid : stated.commits()) evidence.commits.push_back(in.tid(tid));
    return in.is_right() ? std::optional(std::move(evidence)) : std::nullopt;
}

std::optional<node::RestoreCheck::Finding> decode(const v1::Finding& stated) {
    WireReader in;
    node::RestoreCheck::Finding finding{{}, stated.may_lack_others(), stated.is_uncertain()};
    for (const v1::Tid& tid : stated.missing()) finding.missing.push_back(in.tid(tid));
    return in.is_right() ? std::optional(std::move(finding)) : std::nullopt;
}

void encode(const Tid& tid, const TurnMessage& message, v1::Turns& out) {
    write(*out.mutable_tid(), tid);
    if (const auto* returned = std::get_if<HandlerReturned>(&message)) {
        out.set_returned(returned->handler);
        out.set_heir(returned->heir);
        return;
    }
    const auto& probe = std::get<DeadlockProbe>(message);
    for (const uint64_t handler : probe.awaited) out.add_awaited(handler);
    for (const NodeId node : probe.informed) out.add_informed(node.value);
    out.set_has_found_cycle(probe.has_found_cycle);
}

std::optional<std::pair<Tid, TurnMessage>> decode(const v1::Turns& stated) {
    WireReader in;
    const Tid tid = in.tid(stated.tid());
    DeadlockProbe probe{
        {stated.awaited().begin(), stated.awaited().end()}, {}, stated.has_found_cycle()};
    for (const uint64_t node : stated.informed())
        probe.informed.push_back({in.below(node, kNodesEnd)});
    if (!in.is_right()) return {};
    if (probe.awaited.empty()) return {{tid, HandlerReturned{stated.returned(), stated.heir()}}};
    return {{tid, std::move(probe)}};
}

std::string encode(const TaggedCall& tagged) {
    MessageArena arena;
    auto& out = arena.make<v1::Call>();
    const commit::CallTag& tag = tagged.call.tag;
    write(*out.mutable_tid(), tag.tid);
    write(*out.mutable_caller(), tag.caller);
    write(*out.mutable_callee(), tag.callee);
    out.set_number(tag.number);
    if (tag.coordinator) write(*out.mutable_coordinator(), tag.coordinator);
    out.set_time_left_ms(
        static_cast<uint64_t>(std::max<int64_t>(tagged.call.time_left.count(), 0)));
    out.set_session(tagged.session);
    out.set_key(tagged.call.key);
    out.set_began_us(tagged.call.began_us);
    for (const uint64_t ancestor : tagged.lineage.ancestors) out.add_ancestors(ancestor);
    out.set_names_all_ancestors(tagged.lineage.is_complete);
    return out.SerializeAsString();
}

std::optional<TaggedCall> decode_call(std::string_view bytes) {
    MessageArena arena;
    auto& stated = arena.make<v1::Call>();
    if (!stated.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) return {};
    WireReader in;
    TaggedCall tagged{
        {{.tid = in.tid(stated.tid()),
          .caller = in.some_life(stated.caller()),
          .callee = in.some_life(stated.callee()),
          .number = stated.number(),
          .coordinator = in.coordinator(stated.coordinator())},
         in.time_left(stated.time_left_ms()),
         stated.key(),
         stated.began_us()},
        stated.session(),
        {{stated.ancestors().begin(), stated.ancestors().end()}, stated.names_all_ancestors()}};
    if (!in.is_right() || stated.number() == 0 ||
        tagged.lineage.ancestors.size() > Lineage::kAncestorsMax)
        return {};
    return tagged;
}

std::string encode(const commit::ReplyTag& reply, const Addresses& addresses, bool keeps_turns) {
    MessageArena arena;
    auto& out = arena.make<v1::Reply>();
    out.set_settled(reply.settled);
    out.set_needs_relay(reply.needs_relay);
    out.set_keeps_turns(keeps_turns);
    if (reply.doom) write(*out.mutable_doom(), reply.doom);
    write_all(*out.mutable_reports(), reply.reports);
    encode(addresses, *out.mutable_addresses());
    return out.SerializeAsString();
}

std::optional<TaggedReply> decode_reply(std::string_view bytes) {
    MessageArena arena;
    auto& stated = arena.make<v1::Reply>();
    if (!stated.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) return {};
    WireReader in;
    commit::ReplyTag reply{stated.settled(), in.cause(stated.doom()),
                           in.all<commit::Report>(stated.reports()), stated.needs_relay()};
    if (!in.is_right()) return {};
    return TaggedReply{std::move(reply), decode(stated.addresses()), stated.keeps_turns()};
}

}  // namespace cinnabar::ipc
