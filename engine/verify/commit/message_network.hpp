// A network that carries single messages, and is as bad as node::Transport allows: within a session
// it loses, repeats and reorders them. Every pair of nodes gets a session without a handshake.
#pragma once

#include <functional>
#include <map>
#include <utility>

#include "verify/commit/cluster.hpp"

namespace cinnabar::cluster {

class MessageNetwork final : public Network {
  public:
    explicit MessageNetwork(Cluster& cluster)
        : cluster_(cluster), world_(cluster.world()), faults_(cluster.faults()) {}

    void on_start(Member& member) override;
    void on_death(Member& member) override { isolate(member.id()); }
    void end_faults() override;
    NodeLife peer(Member& from, NodeId place) override { return from.peer(place); }
    bool call(Member& from, const Tid& tid, const Job& job, std::function<void()> then) override;
    void send(Member& from, NodeId name, const commit::Message& message, uint64_t key) override;
    void reply(Member& from, const commit::CallTag& call, const commit::ReplyTag& tag) override;

  private:
    using Pair = std::pair<NodeId, NodeId>;
    struct Session {
        bool is_up = false;
        uint64_t number = 0;  // What was sent in an earlier one is lost.
        // Until then, all is lost that the lower node or the higher one sends.
        std::pair<Time, Time> silent_until = {};
        bool has_lost_data = false;  // A real session then breaks, sooner or later.
    };

    Session& session(NodeId a, NodeId b) { return sessions_[std::minmax(a, b)]; }
    void carry(NodeId from, NodeId to, const std::function<void(Member&)>& deliver);
    void answer(Member& callee, const node::Call& call, const Job& job);
    bool is_lost(NodeId from, NodeId to);
    void isolate(NodeId id);
    void connect(NodeId a, NodeId b);
    void cut(NodeId a, NodeId b);

    Cluster& cluster_;
    World& world_;
    const Faults& faults_;
    std::map<Pair, Session> sessions_;
};

}  // namespace cinnabar::cluster
