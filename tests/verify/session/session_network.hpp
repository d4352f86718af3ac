// A network of simulated links, on which the nodes open their sessions themselves.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "verify/session/simulated_node.hpp"

namespace cinnabar::cluster {

enum class Topology : uint8_t {
    full,        // Each node has the address of each other one.
    sparse,      // It has only some addresses, and learns the others.
    firewalled,  // It cannot connect to some of those that it learns.
    chain,       // It can connect only to the next node.
};

// Puts the scenario on such a network, without the faults that would block a node there for good.
void use_sessions(Scenario& scenario, Topology topology, SimulatedNode::Options options = {});

class SessionNetwork final : public Network {
  public:
    enum class Reach : uint8_t { configured, open, refused, silent };

    SessionNetwork(Cluster& cluster, const Scenario& scenario, Topology topology);

    // For cases that follow a script. A node reads its configured addresses when it starts.
    void set_reach(NodeId from, NodeId to, Reach reach) { reach_[{from, to}] = reach; }
    // New connections to the address of `place` arrive at another node.
    void redirect(NodeId place, NodeId to) { redirections_[place] = to; }
    SimulatedNode& node_of(const Member& member) { return *nodes_.at(member.id()); }
    SimulatedNode::Options options;

    // For the nodes. The address of a node is its place.
    std::vector<std::string> addresses_of(NodeId place) const;
    uint64_t register_id() const { return register_id_; }
    // As NodePool::file_id. It is the same after a kill. It changes when the machine has restarted,
    // the pool has moved or its mirror has taken its place.
    uint64_t file_of_next_run(NodeId place);
    void dial(Member& from, const std::shared_ptr<SimulatedLink>& link, NodeId place);
    // True while no node has died and no link has broken.
    bool is_flawless() const { return cluster_.counts().cuts + cluster_.counts().crashes == 0; }
    bool is_long_quiet() const {
        return cluster_.world().now() - last_start_ > std::chrono::minutes(5);
    }
    std::string name_of(const Job& job);
    const Job& job_named(const std::string& name) const { return *jobs_.at(std::stoull(name)); }

    void on_start(Member& member) override;
    void on_dying(Member& member) override;
    void on_death(Member& member) override;
    void on_notice(Member& member, const std::string& text) override;
    void end_faults() override {}
    void check() override;
    NodeLife peer(Member& from, NodeId place) override;
    bool call(Member& from, const Tid& tid, const Job& job, std::function<void()> then) override;
    void send(Member& from, NodeId name, const commit::Message& message, uint64_t key) override;
    void reply(Member& from, const commit::CallTag& call, const commit::ReplyTag& tag) override;
    uint64_t draw_key() override { return cluster_.world().random()() | 1; }
    uint64_t proof_of(uint64_t key, NodeId sender) const override;
    void give_up(Member& member, NodeId node) override;

  private:
    void check_pair(Member& from, Member& to);

    Cluster& cluster_;
    const uint64_t register_id_;
    std::map<std::pair<NodeId, NodeId>, Reach> reach_;  // From the first place to the second.
    std::map<NodeId, std::unique_ptr<SimulatedNode>> nodes_;
    std::map<NodeId, NodeId> redirections_;
    std::map<NodeId, uint64_t> files_;
    std::vector<const Job*> jobs_;
    Time last_start_;  // Of any node.
};

}  // namespace cinnabar::cluster
