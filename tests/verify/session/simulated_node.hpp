// All that one incarnation of a simulated node has between its manager and its links: the real
// sessions, tunnels, calls and encoding. Its calls and handlers hold no thread, and some calls are
// cancelled. It reports a violation if the manager is not told of sessions as it must be, or if a
// call is not reported exactly once.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "ipc/session/inbox.hpp"
#include "verify/session/simulated_link.hpp"

namespace cinnabar::cluster {

class SessionNetwork;

// NOLINTNEXTLINE(cppcoreguidelines-virtual-class-destructor): the class is final.
class SimulatedNode final : private ipc::Peers::Host, private Executor {
  public:
    struct Options {
        EarlyVote early_vote = EarlyVote::leaf;
        bool peers_only = false;
        bool clients_serve = true;
        double mishaps =
            0.02;  // So often a call is cancelled, and so often its responder is dropped.
    };

    SimulatedNode(SessionNetwork& network, Cluster& cluster, Member& member);

    ipc::Peers& peers() const { return *peers_; }
    std::shared_ptr<SimulatedLink> make_link();
    // The node has died. This lets its manager close.
    void end_waits();
    void vanish();

    // As Network.
    bool call(const Tid& tid, const cluster::Job& job, std::function<void()> then);
    void reply(const commit::CallTag& call, const commit::ReplyTag& tag);
    void on_notice(const std::string& text);
    void check();
    bool has_relayed_session(NodeId node) const;

  private:
    std::unique_ptr<ipc::Dialer> dialer(const std::string& address) override;
    bool may_dial(const std::string& /*address*/) const override { return true; }
    bool is_genuine(const ipc::Session& /*session*/, const ipc::Peer& /*peer*/) const override {
        return true;
    }
    uint64_t draw_key() override { return cluster_.world().random()() | 1; }
    void post(std::function<void()> task) override;
    void post(Lane /*lane*/, std::function<void()> job) override { post(std::move(job)); }
    std::shared_ptr<ipc::Channel> on_session(const std::shared_ptr<ipc::Session>& session,
                                             const ipc::Peer& peer) override;
    Result<void> on_traffic(const ipc::Peers::Traffic& traffic, ipc::Heard& heard) override;
    void on_order(const std::shared_ptr<ipc::Session>& /*session*/,
                  const std::string& /*order*/) override {}
    // A real task starts late, and so races with the packets.
    Time now() const override { return cluster_.world().now(); }
    void run_at(Time when, std::function<void()> task) override;

    void run_tasks();
    void serve(const RpcResponder& responder);
    void tell_messages(const NodeLife& from, std::string_view packet);
    void violate(const std::string& what) { cluster_.fail(member_, {}, what); }

    SessionNetwork& network_;
    Cluster& cluster_;
    Member& member_;
    const std::shared_ptr<ipc::Peers> peers_;
    ipc::CallTags tags_{*peers_};
    ipc::CallServer server_{tags_};
    ipc::HandOvers hand_overs_;
    const ipc::Inbox inbox_{*peers_, tags_, server_, hand_overs_};
    std::deque<std::function<void()>> tasks_;
    size_t open_calls_ = 0;
    std::vector<std::weak_ptr<SimulatedLink>> links_;
    std::map<NodeId, std::shared_ptr<ipc::CallChannel>>
        latest_;                 // The last session with each node.
    std::set<std::string> met_;  // The incarnations that the manager has met and not lost.
};

}  // namespace cinnabar::cluster
