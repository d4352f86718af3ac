// One end of a simulated connection. It keeps the contract of a link (ipc/session/session.hpp):
// packets arrive in order, until it ends. It delays them, stalls and breaks, and each end notices a
// break at a time of its own.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "ipc/session/session.hpp"
#include "verify/commit/cluster.hpp"

namespace cinnabar::cluster {

class SimulatedLink final : public ipc::Session,
                            public std::enable_shared_from_this<SimulatedLink> {
  public:
    SimulatedLink(Cluster& cluster, Member& owner, Hearer& hearer)
        : cluster_(cluster), owner_(owner), hearer_(hearer) {}

    // Joins it to its other end. Packets wait until then.
    void connect(const std::shared_ptr<SimulatedLink>& other);
    // The owner has died, and the other end is not told at once.
    void vanish();
    bool has_ended() const { return has_ended_; }

    void send_bytes(std::string_view head, std::string_view tail, ipc::Urgency urgency) override;
    ipc::Identity other() const override { return {}; }
    void end(const std::string& why) override;
    void close() override { end("the other side has closed the connection"); }
    bool is_congested() const override { return false; }

  private:
    // Returns when the next thing that this end sends arrives.
    Time next_arrival();
    void carry(const std::string& packet);
    void on_arrival(std::string packet);
    void deliver();
    void notice_break();
    void at_owner(Time when, const std::function<void(SimulatedLink&)>& what);

    Cluster& cluster_;
    Member& owner_;
    Hearer& hearer_;
    std::weak_ptr<SimulatedLink> other_;
    bool is_connected_ = false, is_broken_ = false, has_ended_ = false;
    std::vector<std::string> unsent_, unread_;
    Time last_arrival_;
};

}  // namespace cinnabar::cluster
