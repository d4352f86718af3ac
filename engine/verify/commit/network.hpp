// The network between the simulated nodes. Nodes are named by their places (Member::id).
#pragma once

#include <functional>
#include <string>

#include "node/manager.hpp"
#include "verify/commit/scenario.hpp"

namespace cinnabar::cluster {

class Member;

inline constexpr std::chrono::milliseconds kCallTimeout{200};

class Network {
  public:
    Network() = default;
    Network(const Network&) = delete;
    virtual ~Network() = default;

    // The member has been opened, or has failed while it opened.
    virtual void on_start(Member& member) = 0;
    // It has died, and its manager is about to be destroyed.
    virtual void on_dying(Member& /*member*/) {}
    // Its manager is gone.
    virtual void on_death(Member& member) = 0;
    virtual void on_notice(Member& /*member*/, const std::string& /*text*/) {}
    virtual void end_faults() = 0;
    // All nodes have been up and idle for long. It reports what is wrong to the cluster.
    virtual void check() {}

    // Returns the node at a place as `from` knows it. The result is empty if there is none.
    virtual NodeLife peer(Member& from, NodeId place) = 0;
    // It leads to Cluster::do_job at the callee. Returns false if no call is made. Otherwise it
    // calls `then` once, in a later event, unless the caller dies.
    virtual bool call(Member& from, const Tid& tid, const Job& job, std::function<void()> then) = 0;

    // As node::Transport.
    virtual void send(Member& from, NodeId name, const commit::Message& message, uint64_t key) = 0;
    virtual void reply(Member& from, const commit::CallTag& call, const commit::ReplyTag& tag) = 0;
    virtual uint64_t draw_key() { return 0; }
    virtual uint64_t proof_of(uint64_t /*key*/, NodeId /*sender*/) const { return 0; }
    virtual void give_up(Member& /*member*/, NodeId /*node*/) {}
};

}  // namespace cinnabar::cluster
