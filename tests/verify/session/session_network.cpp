#include "verify/session/session_network.hpp"

#include "ipc/tls/trust.hpp"

namespace cinnabar::cluster {

// A node that knows no address depends on the coordinator's record of it, which a restore or an
// operator removes. A node behind a firewall also depends on the nodes that relay for it.
void use_sessions(Scenario& scenario, Topology topology, SimulatedNode::Options options) {
    if (topology != Topology::full) {
        scenario.restore.reset();
        scenario.faults.operate = 0;
    }
    if (topology >= Topology::firewalled) scenario.away.clear();
    scenario.make_network = [topology, scenario, options](Cluster& cluster) {
        auto network = std::make_unique<SessionNetwork>(cluster, scenario, topology);
        network->options = options;
        return network;
    };
}

SessionNetwork::SessionNetwork(Cluster& cluster, const Scenario& scenario, Topology topology)
    : cluster_(cluster), register_id_(scenario.registers ? 1 : 0) {
    World& world = cluster.world();
    const Reach blocked = world.chance(0.7) ? Reach::refused : Reach::silent;
    const uint64_t places = scenario.nodes + scenario.clients;
    for (uint64_t from = 1; from <= places; ++from)
        for (uint64_t to = 1; to <= places; ++to) {
            if (from == to) continue;
            Reach& reach = reach_[{{from}, {to}}] = Reach::configured;
            if (topology == Topology::chain && to != from + 1) reach = Reach::refused;
            if (topology == Topology::chain || topology == Topology::full || world.chance(0.4))
                continue;
            reach = topology == Topology::firewalled && world.chance(0.6) ? blocked : Reach::open;
        }
}

std::vector<std::string> SessionNetwork::addresses_of(NodeId place) const {
    std::vector<std::string> addresses;
    for (const auto& [ends, reach] : reach_)
        if (ends.first == place && reach == Reach::configured)
            addresses.push_back(text_of(ends.second));
    return addresses;
}

uint64_t SessionNetwork::file_of_next_run(NodeId place) {
    uint64_t& file = files_[place];
    if (file == 0 || cluster_.world().chance(0.3)) ++file;
    return file;
}

void SessionNetwork::dial(Member& from, const std::shared_ptr<SimulatedLink>& link, NodeId place) {
    World& world = cluster_.world();
    const auto way = reach_.find({from.id(), place});
    const Reach reach = way == reach_.end() ? Reach::open : way->second;
    if (reach == Reach::silent) return;
    if (world.chance(cluster_.faults().loss)) return cluster_.take("an attempt gets no answer");
    if (redirections_.contains(place)) place = redirections_[place];
    const bool is_refused = reach == Reach::refused || world.chance(10 * cluster_.faults().cut);
    world.after(cluster_.draw_delay(), [this, link, is_refused, &callee = cluster_.member(place)] {
        if (link->has_ended()) return;
        if (is_refused || !callee.is_up()) return link->end("the connection was refused");
        SimulatedNode& node = node_of(callee);
        const auto other = node.make_link();
        static_cast<ipc::Session::Hearer&>(node.peers()).hear_begin(other);
        other->connect(link);
        link->connect(other);
    });
}

std::string SessionNetwork::name_of(const Job& job) {
    jobs_.push_back(&job);
    return std::to_string(jobs_.size() - 1);
}

void SessionNetwork::on_start(Member& member) {
    last_start_ = cluster_.world().now();
    if (member.is_up())
        nodes_[member.id()] = std::make_unique<SimulatedNode>(*this, cluster_, member);
}

void SessionNetwork::on_dying(Member& member) {
    if (nodes_.contains(member.id())) node_of(member).end_waits();
}

void SessionNetwork::on_death(Member& member) {
    if (const auto node = nodes_.extract(member.id())) node.mapped()->vanish();
}

void SessionNetwork::on_notice(Member& member, const std::string& text) {
    if (!member.is_up()) return;
    cluster_.say(member, {}, text);
    node_of(member).on_notice(text);
}

void SessionNetwork::check() {
    for (const auto& from : cluster_.members()) {
        node_of(*from).check();
        for (const auto& to : cluster_.members())
            if (from != to) check_pair(*from, *to);
    }
}

void SessionNetwork::check_pair(Member& from, Member& to) {
    const auto violate = [&](const std::string& what) {
        cluster_.fail(from, {}, what + " node " + text_of(to.id()));
    };
    const auto here = node_of(from).peers().find(to.life().node);
    const auto there = node_of(to).peers().find(from.life().node);
    if (here && (!there || here->session != there->session))
        violate("has a session that is unknown to");
    const Reach forth = reach_.at({from.id(), to.id()}), back = reach_.at({to.id(), from.id()});
    if (forth == Reach::configured && peer(from, to.id()) != to.life()) violate("cannot call");
    const bool can_connect = forth <= Reach::open && back <= Reach::open;
    if (can_connect && from.has_log() && to.has_log() &&
        node_of(from).has_relayed_session(to.life().node))
        violate("needlessly keeps a relayed session with");
}

// --- Calls and messages -------------------------------------------------------------------------

NodeLife SessionNetwork::peer(Member& from, NodeId place) {
    const auto channel = node_of(from).peers().channel_at(text_of(place));
    return channel ? (*channel)->peer().life : NodeLife{};
}

bool SessionNetwork::call(Member& from, const Tid& tid, const Job& job,
                          std::function<void()> then) {
    return node_of(from).call(tid, job, std::move(then));
}

// What a manager sends while it opens is lost, as in a real node.
void SessionNetwork::send(Member& from, NodeId name, const commit::Message& message, uint64_t key) {
    if (nodes_.contains(from.id())) node_of(from).peers().send(name, message, key);
}

void SessionNetwork::reply(Member& from, const commit::CallTag& call, const commit::ReplyTag& tag) {
    node_of(from).reply(call, tag);
}

uint64_t SessionNetwork::proof_of(uint64_t key, NodeId sender) const {
    return ipc::proof_of_key(key, sender);
}

void SessionNetwork::give_up(Member& member, NodeId node) {
    node_of(member).peers().give_up(node);
}

}  // namespace cinnabar::cluster
