// The sessions of one incarnation of a simulated node: the real core, its driver, the tunnels and
// the encoding. The handlers of the simulation do not block, so it drives the core of the calls
// itself. It reports a violation if the manager is not told of sessions as it must be.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "ipc/core/calls.hpp"
#include "ipc/session/call_tags.hpp"
#include "verify/session/simulated_link.hpp"

namespace cinnabar::cluster {

class SessionNetwork;

// NOLINTNEXTLINE(cppcoreguidelines-virtual-class-destructor): the class is final.
class SimulatedNode final : private ipc::Peers::Host, private Executor {
  public:
    SimulatedNode(SessionNetwork& network, Cluster& cluster, Member& member);

    ipc::Peers& peers() const { return *peers_; }
    const ipc::CallTags& tags() const { return tags_; }
    std::shared_ptr<SimulatedLink> make_link();
    void vanish();

    void call(const node::Call& call, const Job& job);
    void reply(const commit::CallTag& call, const commit::ReplyTag& tag);
    void on_notice(const std::string& text);
    // As Network::check.
    void check();
    bool has_relayed_session(NodeId node) const;

  private:
    struct Channel;
    struct Incoming {
        std::shared_ptr<Channel> channel;
        uint64_t id = 0;
        std::string payload;
    };

    std::unique_ptr<ipc::Dialer> dialer(const std::string& address) override;
    bool may_dial(const std::string& /*address*/) const override { return true; }
    bool is_genuine(const ipc::Session& /*session*/, const ipc::Peer& /*peer*/) const override {
        return true;
    }
    uint64_t draw_key() override { return cluster_.world().random()() | 1; }
    void post(std::function<void()> task) override { run_soon(std::move(task)); }
    std::shared_ptr<ipc::Channel> on_session(const std::shared_ptr<ipc::Session>& session,
                                             const ipc::Peer& peer) override;
    Result<void> on_traffic(const ipc::Peers::Traffic& traffic, ipc::Heard& heard) override;
    void on_order(const std::shared_ptr<ipc::Session>& /*session*/,
                  const std::string& /*order*/) override {}
    // A real task starts late, and so races with the packets.
    Time now() const override { return cluster_.world().now(); }
    void run_at(Time when, std::function<void()> task) override;

    void on_request(Channel& channel, const ipc::CallPart& part, bool is_known);
    void on_response(Channel& channel, const ipc::CallPart& part, bool is_known);
    void on_messages(const Channel& channel, std::string_view packet);
    static void respond(const Incoming& call, std::optional<std::string_view> tag);
    void violate(const std::string& what) { cluster_.fail(member_, {}, what); }

    SessionNetwork& network_;
    Cluster& cluster_;
    Member& member_;
    const std::shared_ptr<ipc::Peers> peers_;
    ipc::CallTags tags_{*peers_};
    std::vector<std::weak_ptr<SimulatedLink>> links_;
    std::map<NodeId, std::shared_ptr<Channel>> latest_;  // The last session with each node.
    std::map<ipc::CallName, Incoming> incoming_;
    std::set<std::string> met_;  // The incarnations that the manager has met and not lost.
};

}  // namespace cinnabar::cluster
