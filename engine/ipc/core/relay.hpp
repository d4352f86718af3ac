// The tunnels that begin or end at this node, and those that it passes on. A tunnel lasts as long
// as all sessions that carry it. A node that passes one on keeps only its two legs, and logs
// nothing: after any failure, the node that opened the tunnel opens another.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "ipc/core/effects.hpp"
#include "ipc/core/route.hpp"

namespace cinnabar::ipc {

inline constexpr size_t kPieceBytesMax = size_t{8} << 10;

v1::Packet packet_with(uint64_t tunnel, v1::Piece piece);

class Relay {
  public:
    class Host {
      public:
        // Returns kNoSession unless the other end has sent Ready.
        virtual SessionId carrier_to(NodeId node) const = 0;
        // Another node has opened a tunnel that ends here. Returns its session.
        virtual SessionId accept_tunnel(const Leg& leg) = 0;

      protected:
        ~Host() = default;
    };

    Relay(NodeId self, Host& host, SessionEffects& out) : self_(self), host_(host), out_(out) {}

    // If the route is broken, the session ends with a reason that says where.
    void open(SessionId session, const Route& route);
    // Returns the session that ends here and for which the piece has data, or kNoSession.
    SessionId on_piece(SessionId carrier, const v1::Piece& piece, bool may_end_here);
    // Any session has ended: a carrier, a tunnel, or one that is both.
    void on_end(SessionId session);

  private:
    // A leg leads to one of these two.
    struct Next {
        SessionId here = kNoSession;
        Leg onward = {};
    };

    Result<Leg> lay(const Route& route);
    Result<Next> lead_on(const Leg& from, const v1::Route& rest, bool may_end_here);
    void send_end(const Leg& leg, const std::string& why);
    void cut(const Leg& leg, const std::string& why);
    std::vector<Leg> legs_in(SessionId carrier) const;
    std::string name() const { return "node " + text_of(self_); }

    const NodeId self_;
    Host& host_;
    SessionEffects& out_;
    std::map<Leg, Next> legs_;
};

}  // namespace cinnabar::ipc
