#include "verify/session/simulated_node.hpp"

#include <algorithm>
#include <utility>

#include "commit/describe.hpp"
#include "verify/session/session_network.hpp"

namespace cinnabar::cluster {

using ipc::CallPart;
using Arrival = ipc::Calls::Arrival;

struct SimulatedNode::Channel final : ipc::Channel, std::enable_shared_from_this<Channel> {
    struct Outgoing {
        commit::CallTag tag;
        std::string payload;
    };

    Channel(const std::shared_ptr<ipc::Session>& session, const ipc::Peer& peer, Member& owner)
        : ipc::Channel(session, peer), member(owner), calls(owner.life().node, 1 << 20) {}

    // It sends all parts at once, so nothing can overtake them.
    bool defers(const Tid& /*tid*/, std::function<void()> /*send_later*/) override { return false; }
    bool has_unsent_requests() const override { return false; }
    void on_session_end(const std::string& /*why*/) override {
        has_ended = true;
        for (const auto& [id, call] : std::exchange(in_flight, {}))
            if (member.is_up()) member.call_returned(call.tag, {});
    }

    void send(CallPart part, const std::string& payload) {
        const auto send_part = [this](const CallPart& one) {
            ipc::ProtoWriter head;
            encode_head(one, head);
            session().send_bytes(head.view(), one.data, ipc::Urgency::immediate);
        };
        const bool is_response = part.kind == CallPart::Kind::response;
        if (payload.size() <= ipc::kPartBytesMax) {
            part.data = payload;
            part.size = payload.size();
            if (is_response) calls.end_request(payload.size());
            return send_part(part);
        }
        if (is_response) CNB_CHECK(calls.accept_reply(payload.size(), {}).has_value());
        calls.queue(part, payload, payload.size());
        while (const auto next = calls.next_part()) send_part(*next);
    }

    Member& member;
    ipc::Calls calls;
    std::map<uint64_t, Outgoing> in_flight;
    bool has_ended = false;
};

SimulatedNode::SimulatedNode(SessionNetwork& network, Cluster& cluster, Member& member)
    : network_(network),
      cluster_(cluster),
      member_(member),
      peers_(std::make_shared<ipc::Peers>(static_cast<ipc::Peers::Host&>(*this))) {
    tags_.open(member.manager(), [](std::string_view) { return EarlyVote::leaf; });
    peers_->open(member.manager(), *this,
                 {{.life = {}, .salt = draw_key()}, network.addresses_of(member.id())});
    peers_->serves();
}

void SimulatedNode::run_at(Time when, std::function<void()> task) {
    const bool is_late = cluster_.world().chance(0.3);
    member_.manager().executor().run_at(when + (is_late ? cluster_.draw_delay() : microseconds()),
                                        std::move(task));
}

// --- Sessions -----------------------------------------------------------------------------------

std::shared_ptr<SimulatedLink> SimulatedNode::make_link() {
    std::erase_if(links_, [](const auto& link) { return link.expired(); });
    auto link = std::make_shared<SimulatedLink>(cluster_, member_, *peers_);
    links_.push_back(link);
    return link;
}

void SimulatedNode::vanish() {
    for (const auto& weak : links_)
        if (const auto link = weak.lock()) link->vanish();
}

std::unique_ptr<ipc::Dialer> SimulatedNode::dialer(const std::string& address) {
    class Dialer final : public ipc::Dialer {
      public:
        Dialer(SimulatedNode& node, NodeId place) : node_(node), place_(place) {}
        std::shared_ptr<ipc::Session> open(ipc::Session::Hearer& /*hearer*/) override {
            const auto link = node_.make_link();
            node_.network_.dial(node_.member_, link, place_);
            return link;
        }

      private:
        SimulatedNode& node_;
        const NodeId place_;
    };
    return std::make_unique<Dialer>(*this, NodeId{std::stoull(address)});
}

std::shared_ptr<ipc::Channel> SimulatedNode::on_session(
    const std::shared_ptr<ipc::Session>& session, const ipc::Peer& peer) {
    const NodeId node = peer.life.node;
    cluster_.say(member_, {},
                 std::string("takes a ") + (session->is_relayed() ? "relayed" : "direct") +
                     " session with " + text_of(peer.life));
    const std::shared_ptr<Channel> earlier =
        std::exchange(latest_[node], std::make_shared<Channel>(session, peer, member_));
    if (session->is_relayed()) cluster_.take("relays a session");
    if (earlier && !earlier->has_ended) {
        const bool was_relayed = earlier->session().is_relayed();
        cluster_.take(was_relayed ? "replaces a relayed session" : "replaces a direct session");
        if (!was_relayed && session->is_relayed()) violate("gives up a connection for a tunnel");
    }
    // The higher node may take its own session before it hears of the one that stays.
    if (earlier && !earlier->session().is_relayed() && member_.life().node < node &&
        network_.is_flawless())
        violate("needs a second session with node " + text_of(node) + ", though nothing failed");
    if (network_.is_long_quiet()) violate("keeps opening sessions");
    return latest_[node];
}

void SimulatedNode::on_notice(const std::string& text) {
    const std::string life = text.substr(text.rfind(' ') + 1);
    if (text.starts_with("connected to node ") && !met_.insert(life).second)
        violate("meets " + life + " again, without having lost it");
    if (!text.starts_with("lost node ")) return;
    if (met_.erase(life) == 0) violate("loses " + life + " without having met it");
    run_at(now(), [this] { cluster_.may_operate(member_); });
}

bool SimulatedNode::has_relayed_session(NodeId node) const {
    return peers_->find(node) && latest_.at(node)->session().is_relayed();
}

void SimulatedNode::check() {
    size_t sessions = 0;
    for (const auto& [node, channel] : latest_) {
        if (channel->has_ended) continue;
        ++sessions;
        if (!channel->calls.is_idle()) violate("keeps a call with node " + text_of(node));
    }
    if (sessions != met_.size()) violate("has not told its manager of all its sessions");
}

// --- Calls and messages -------------------------------------------------------------------------

Result<void> SimulatedNode::on_traffic(const ipc::Peers::Traffic& traffic, ipc::Heard& /*heard*/) {
    auto& channel = dynamic_cast<Channel&>(traffic.channel);
    const NodeLife& from = channel.peer().life;
    for (const std::string_view packet : traffic.packets) {
        if (!member_.is_up()) break;
        bool is_right = true;
        ipc::ProtoReader in(packet, is_right);
        const uint64_t field = in.next();
        if (field == v1::Packet::kReadyFieldNumber) continue;
        if (traffic.is_known ? !met_.contains(text_of(from))
                             : latest_.at(from.node).get() == &channel)
            violate("hears from " + text_of(from) + ", which its manager has not met");
        const auto kind = static_cast<CallPart::Kind>(field);
        if (kind == CallPart::Kind::request)
            on_request(channel, decode_part(kind, in.nested()), traffic.is_known);
        else if (kind == CallPart::Kind::response)
            on_response(channel, decode_part(kind, in.nested()), traffic.is_known);
        else if (traffic.is_known)
            on_messages(channel, packet);
    }
    return {};
}

void SimulatedNode::on_messages(const Channel& channel, std::string_view packet) {
    const NodeLife& from = channel.peer().life;
    bool is_right = true;
    peers_->hear_of(ipc::decode_addresses({packet, is_right}), from.node);
    ipc::ProtoReader in(packet, is_right);
    while (const uint64_t field = in.next()) {
        if (field != v1::Packet::kMessagesFieldNumber || !member_.is_up()) continue;
        uint64_t proof = 0;
        const auto message = ipc::decode_message(in.bytes(), proof);
        if (!message) return violate("cannot read a message of " + text_of(from));
        cluster_.say(member_, subject_of(*message),
                     "received from " + text_of(from) + ": " + commit::describe(*message));
        member_.manager().remote().receive(from, *message, node::Services::in_this_thread, proof);
    }
}

// The payload names the job. The callee sends it back.
void SimulatedNode::call(const node::Call& call, const Job& job) {
    Channel& channel = *latest_.at(call.tag.callee.node);
    std::string payload = network_.name_of(job);
    if (cluster_.world().chance(0.02)) {
        cluster_.take("sends a payload in parts");
        payload.resize(2 * ipc::kPartBytesMax + 1, ' ');
    }
    ipc::ProtoWriter tag;
    encode(ipc::TaggedCall{call, channel.peer().session}, tag);
    const uint64_t id = channel.calls.begin_call(payload.size());
    channel.in_flight[id] = {call.tag, payload};
    channel.send({.id = id, .tag = tag.view()}, payload);
}

void SimulatedNode::on_request(Channel& channel, const CallPart& part, bool is_known) {
    const Arrival arrival = channel.calls.on_request(part);
    if (arrival.kind == Arrival::Kind::incomplete) return;
    const auto tagged = ipc::decode_call(arrival.head.tag.value_or(""));
    if (arrival.kind != Arrival::Kind::whole || !tagged ||
        tagged->session != channel.peer().session)
        return violate("cannot read a request");
    const Incoming call{channel.shared_from_this(), part.id, *arrival.data};
    const ipc::CallName name = ipc::name_of(tagged->call.tag);
    incoming_[name] = call;
    if (is_known && cluster_.answer(member_, tagged->call, network_.job_named(call.payload)))
        return;
    incoming_.erase(name);
    respond(call, {});
}

void SimulatedNode::reply(const commit::CallTag& call, const commit::ReplyTag& tag) {
    const auto incoming = incoming_.extract(ipc::name_of(call));
    if (!incoming) return violate("replies twice to " + commit::describe(call));
    ipc::ProtoWriter bytes;
    const bool fits = tags_.encode_reply(call.tid, tag, bytes);
    respond(incoming.mapped(), fits ? std::optional(bytes.view()) : std::nullopt);
}

void SimulatedNode::respond(const Incoming& call, std::optional<std::string_view> tag) {
    call.channel->send({.kind = CallPart::Kind::response, .id = call.id, .tag = tag}, call.payload);
}

void SimulatedNode::on_response(Channel& channel, const CallPart& part, bool is_known) {
    const Arrival arrival = channel.calls.on_response(part);
    if (arrival.kind == Arrival::Kind::incomplete) return;
    const auto call = channel.in_flight.extract(part.id);
    if (!call || arrival.data != call.mapped().payload) return violate("receives a wrong response");
    const commit::CallTag& tag = call.mapped().tag;
    auto reply = is_known && arrival.head.tag ? ipc::decode_reply(*arrival.head.tag) : std::nullopt;
    if (!reply) return member_.call_returned(tag, {});
    peers_->hear_of(reply->addresses, tag.callee.node);
    cluster_.say(member_, tag.tid,
                 "reply to " + commit::describe(tag) + ": " + commit::describe(reply->tag));
    member_.call_returned(tag, reply->tag);
}

}  // namespace cinnabar::cluster
