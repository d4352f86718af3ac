// One end of a session between two nodes that have no connection: its packets go in pieces inside
// of another session, the carrier, and nodes between pass them on (relay.hpp). With certificates
// the pieces are TLS from end to end, so those between can break the session, and do no more.
#pragma once

#include <memory>
#include <mutex>
#include <string>
#include <string_view>

#include "ipc/link/packet_stream.hpp"
#include "ipc/peer.pb.h"
#include "ipc/session/session.hpp"
#include "node/manager.hpp"

namespace cinnabar::ipc {

inline constexpr size_t kPieceBytesMax = size_t{8} << 10;

// A tunnel's stretch between two neighbours.
struct Leg {
    std::shared_ptr<Session> carrier;  // null: nothing is sent
    uint64_t tunnel = 0;
    friend auto operator<=>(const Leg&, const Leg&) = default;

    void send(v1::Piece piece) const;
    void end(const std::string& why) const;
};

class Tunnel final : public Session, public std::enable_shared_from_this<Tunnel> {
  public:
    // They outlive the word of its end.
    struct Around {
        Hearer& hearer;
        node::Manager& manager;
        std::shared_ptr<Seals> seals;  // null: plain text
    };
    static std::shared_ptr<Tunnel> make(const Around& around, Leg leg, Side side);
    Tunnel(const Around& around, Leg leg, Side side);

    // What the other end has sent. The hearer hears it in this thread.
    void take(std::string_view piece);

    void send_bytes(std::string_view head, std::string_view tail, Urgency urgency) override;
    Identity other() const override;
    void end(const std::string& why) override;
    void close() override { end("the other end is closing"); }
    bool is_congested() const override { return leg_.carrier && leg_.carrier->is_congested(); }
    bool is_relayed() const override { return true; }

  private:
    void watch();
    void look();
    // Under the lock.
    void carry(const std::string& bytes) const;
    void stop(const std::string& why);

    const Around around_;
    const Leg leg_;

    std::mutex hearing_;  // while the hearer is called
    mutable std::mutex mutex_;
    PacketStream stream_;
    uint32_t silent_ = 0;  // looks since the last packet
    bool is_over_ = false;
};

}  // namespace cinnabar::ipc
