#include "verify/session/simulated_node.hpp"

#include <algorithm>
#include <utility>

#include "commit/describe.hpp"
#include "verify/session/session_network.hpp"

namespace cinnabar::cluster {

SimulatedNode::SimulatedNode(SessionNetwork& network, Cluster& cluster, Member& member)
    : network_(network),
      cluster_(cluster),
      member_(member),
      peers_(std::make_shared<ipc::Peers>(static_cast<ipc::Peers::Host&>(*this))) {
    const Options& options = network.options;
    tags_.open(member.manager(), [&](std::string_view) { return options.early_vote; });
    server_.open(*this);
    (void)server_.add_handler("job", RpcAsyncHandler(std::bind_front(&SimulatedNode::serve, this)));
    const ipc::Peer self{.life = {},
                         .salt = draw_key(),
                         .register_id = network.register_id(),
                         .file = member.has_log() ? network.file_of_next_run(member.id()) : 0};
    peers_->open(member.manager(), *this,
                 {self, network.addresses_of(member.id()), options.peers_only});
    if (member.has_log() || options.clients_serve) peers_->serves();
}

void SimulatedNode::post(std::function<void()> task) {
    tasks_.push_back(std::move(task));
    if (tasks_.size() == 1 && !member_.is_dying()) run_soon([this] { run_tasks(); });
}

void SimulatedNode::run_tasks() {
    while (!tasks_.empty()) {
        const std::function<void()> task = std::move(tasks_.front());
        task();
        tasks_.pop_front();
    }
}

void SimulatedNode::end_waits() {
    member_.manager().waits().interrupt_all();
    for (const auto& channel : peers_->channels()) channel->on_session_end("the node has died");
    run_tasks();
    CNB_CHECK(open_calls_ == 0, {"calls", open_calls_});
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
    const auto channel = std::make_shared<ipc::CallChannel>(session, peer, tags_,
                                                            static_cast<Executor&>(*this), 1 << 20);
    const auto earlier = std::exchange(latest_[node], channel);
    if (session->is_relayed()) cluster_.take("relays a session");
    if (earlier && !earlier->has_ended()) {
        const bool was_relayed = earlier->session().is_relayed();
        cluster_.take(was_relayed ? "replaces a relayed session" : "replaces a direct session");
        if (!was_relayed && session->is_relayed()) violate("gives up a connection for a tunnel");
    }
    // The higher node may take its own session before it hears of the one that stays.
    if (earlier && !earlier->session().is_relayed() && member_.life().node < node &&
        network_.is_flawless())
        violate("needs a second session with node " + text_of(node) + ", though nothing failed");
    if (network_.is_long_quiet()) violate("keeps opening sessions");
    return channel;
}

void SimulatedNode::on_notice(const std::string& text) {
    const std::string life = text.substr(text.rfind(' ') + 1);
    if (text.find("waits until its session with another process") != std::string::npos)
        cluster_.take("a new process waits for the end of the old session");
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
        if (channel->has_ended()) continue;
        ++sessions;
        if (!channel->is_idle()) violate("keeps a call with node " + text_of(node));
    }
    if (sessions != met_.size()) violate("has not told its manager of all its sessions");
    if (open_calls_ != 0 || server_.has_handlers(false)) violate("has a call that has not ended");
}

// --- Calls and messages -------------------------------------------------------------------------

Result<void> SimulatedNode::on_traffic(const ipc::Peers::Traffic& traffic, ipc::Heard& heard) {
    auto& channel = dynamic_cast<ipc::CallChannel&>(traffic.channel);
    const NodeLife& from = channel.peer().life;
    for (const std::string_view packet : traffic.packets) {
        bool is_right = true;
        if (ipc::ProtoReader(packet, is_right).next() == v1::Packet::kReadyFieldNumber) continue;
        if (traffic.is_known ? !met_.contains(text_of(from))
                             : latest_.at(from.node).get() == &channel)
            violate("hears from " + text_of(from) + ", which its manager has not met");
        tell_messages(from, packet);
    }
    return inbox_.read({channel, traffic.packets, traffic.is_known}, heard);
}

void SimulatedNode::tell_messages(const NodeLife& from, std::string_view packet) {
    bool is_right = true;
    uint64_t proof = 0;
    ipc::ProtoReader in(packet, is_right);
    while (const uint64_t field = in.next())
        if (field == v1::Packet::kMessagesFieldNumber)
            if (const auto message = ipc::decode_message(in.bytes(), proof))
                cluster_.say(member_, subject_of(*message),
                             "received from " + text_of(from) + ": " + commit::describe(*message));
}

// The payload names the job. The callee sends it back.
bool SimulatedNode::call(const Tid& tid, const cluster::Job& job, std::function<void()> then) {
    World& world = cluster_.world();
    const auto channel = peers_->channel_at(text_of(job.node));
    if (!channel || !member_.manager().waits().enter()) return false;
    std::string payload = network_.name_of(job);
    if (world.chance(0.02)) {
        cluster_.take("sends a payload in parts");
        payload.resize(2 * ipc::kPartBytesMax + 1, ' ');
    }
    const Attachment attached(tid);
    const auto started =
        dynamic_cast<ipc::CallChannel&>(**channel).start({"job", payload, kCallTimeout, {}, false});
    if (!started) return member_.manager().waits().leave(), false;
    ++open_calls_;
    const PendingWait pending = (*started)->wait_async(
        [this, tid, payload, then = std::move(then)](const Result<std::string>& reply) {
            if (open_calls_-- == 0) violate("reports a call twice");
            if (reply && *reply != payload) violate("receives a wrong response");
            if (!reply)
                cluster_.take("a call ends with " + std::string(name_of(reply.error().code)));
            cluster_.say(member_, tid, reply ? "gets a reply" : reply.error().message);
            then();
        });
    if (world.chance(network_.options.mishaps))
        world.after(cluster_.draw_delay(), member_.in_this_life([pending] { pending.cancel(); }));
    return true;
}

void SimulatedNode::serve(const RpcResponder& responder) {
    cluster_.say(member_, responder.tid(), "is called by " + text_of(responder.caller()));
    const std::string payload(responder.payload());
    cluster_.do_job(member_, responder.tid(), network_.job_named(payload),
                    [this, responder, payload] {
                        if (responder.is_caller_gone()) cluster_.take("a caller has gone");
                        if (cluster_.world().chance(network_.options.mishaps)) return;
                        const bool is_in_time = responder.time_left().count() > 0;
                        if (!responder.respond(payload) && is_in_time)
                            violate("cannot answer a call");
                        if (responder.respond(payload)) violate("answers a call twice");
                    });
}

void SimulatedNode::reply(const commit::CallTag& call, const commit::ReplyTag& tag) {
    if (!server_.reply(call, tag)) violate("replies twice to " + commit::describe(call));
}

}  // namespace cinnabar::cluster
