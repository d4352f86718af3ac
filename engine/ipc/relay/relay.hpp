// The tunnels that begin or end at this node, and those that it passes on. A tunnel lasts as long
// as all sessions that carry it. Who passes one on keeps nothing but its two legs, and writes
// nothing down: after any failure whoever opened it opens another. One thread at a time.
#pragma once

#include <functional>
#include <map>
#include <memory>

#include "ipc/relay/route.hpp"
#include "ipc/relay/tunnel.hpp"

namespace cinnabar::ipc {

class Relay {
  public:
    // Null: there is none with that node.
    using SessionWith = std::function<std::shared_ptr<Session>(NodeId node)>;
    Relay(const Tunnel::Around& around, SessionWith session_with)
        : around_(around), session_with_(std::move(session_with)) {}

    // Where the route is broken it ends, and says where.
    std::shared_ptr<Session> open(const Route& route);
    // Returns the tunnel that ends here, if the piece opens it or has data for it.
    std::shared_ptr<Tunnel> hear(const std::shared_ptr<Session>& carrier, const v1::Piece& piece,
                                 bool may_end_here);
    // Of any session: a carrier, a tunnel, or both.
    void hear_end(const std::shared_ptr<Session>& session);

  private:
    // What a leg leads to: one of the two.
    struct Next {
        std::shared_ptr<Tunnel> here = {};
        Leg onward = {};
    };

    Result<Leg> lay(const Route& route);
    Result<Next> lead_on(const Leg& from, const v1::Route& rest, bool may_end_here);
    void cut(const Leg& leg, const std::string& why);
    std::vector<Leg> legs_in(const std::shared_ptr<Session>& carrier) const;
    std::string name() const { return "node " + text_of(around_.manager.life().node); }

    const Tunnel::Around around_;
    const SessionWith session_with_;
    std::map<Leg, Next> legs_;
};

}  // namespace cinnabar::ipc
