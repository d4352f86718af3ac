// One end of a session between two nodes that have no connection: its packets go in pieces inside
// of another session, the carrier, and nodes between pass them on (core/relay.hpp). With
// certificates the pieces are TLS from end to end, so those nodes can only break the session.
#pragma once

#include <memory>
#include <mutex>
#include <string>
#include <string_view>

#include "ipc/link/packet_stream.hpp"
#include "ipc/session/session.hpp"
#include "node/remote/admission.hpp"
#include "seam/executor.hpp"

namespace cinnabar::ipc {

class Tunnel final : public Session, public std::enable_shared_from_this<Tunnel> {
  public:
    // They outlive the word of its end.
    struct Around {
        Hearer& hearer;
        Executor& executor;
        node::Admission& admission;
        std::shared_ptr<Seals> seals;  // null: plain text
    };
    // `name` is that of its first leg. Without a carrier, nothing is sent.
    static std::shared_ptr<Tunnel> make(const Around& around, std::shared_ptr<Session> carrier,
                                        uint64_t name, Side side);
    Tunnel(Around around, std::shared_ptr<Session> carrier, uint64_t name, Side side);

    // What the other end has sent. The hearer hears it in this thread.
    void take(std::string_view piece);

    void send_bytes(std::string_view head, std::string_view tail, Urgency urgency) override;
    Identity other() const override;
    void end(const std::string& why) override;
    void close() override { end("the other end is closing"); }
    bool is_congested() const override { return carrier_ && carrier_->is_congested(); }
    bool is_relayed() const override { return true; }

  private:
    void watch();
    void look();
    // Under the lock.
    void carry(const std::string& bytes) const;
    void stop(const std::string& why);

    const Around around_;
    const std::shared_ptr<Session> carrier_;
    const uint64_t name_;

    std::mutex hearing_;  // while the hearer is called
    mutable std::mutex mutex_;
    PacketStream stream_;
    uint32_t silent_ = 0;  // looks since the last packet
    bool is_over_ = false;
};

}  // namespace cinnabar::ipc
