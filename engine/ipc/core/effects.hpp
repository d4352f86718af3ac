// What the session core (sessions.hpp) asks of its driver. No effect may call the core: whatever
// comes of one is a later event.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "ipc/core/handshake.hpp"
#include "node/transport_types.hpp"

namespace cinnabar::ipc {

// The core numbers its sessions from 1.
using SessionId = uint64_t;
inline constexpr SessionId kNoSession = 0;

using Letter = node::OutgoingMessage;

// A tunnel's stretch between two neighbours.
struct Leg {
    SessionId carrier = kNoSession;
    uint64_t tunnel = 0;
    // NOLINTNEXTLINE(modernize-use-nullptr): clang-tidy 14 takes the implicit 0 for a pointer.
    friend auto operator<=>(const Leg&, const Leg&) = default;
};

// The time for an attempt's answer has passed, or without a session, the pause before the next.
struct SessionTimer {
    std::string address;
    SessionId attempt = kNoSession;
};

// What must happen before a session is used.
struct Meeting {
    SessionId session = kNoSession;
    Peer peer;
    // The log must hold the first of these, and should hold the second. Either may be empty.
    std::string address = {}, better_address = {};
};

class SessionEffects {
  public:
    // --- For the links. Each new session leads to Sessions::on_end, once. ---

    virtual void dial(SessionId session, const std::string& address) = 0;
    virtual void forget_address(const std::string& address) = 0;
    // A leg without a carrier carries nothing.
    virtual void open_tunnel(SessionId session, const Leg& leg, bool is_opener) = 0;
    virtual void send(SessionId session, const v1::Packet& packet) = 0;
    virtual void post(SessionId session, Letter letter) = 0;
    virtual void end(SessionId session, const std::string& why) = 0;
    virtual void end_after_sending(SessionId session) = 0;
    virtual void start_timer(std::chrono::milliseconds time, SessionTimer timer) = 0;

    // --- For the node ---

    // The session is the one with this node from now on.
    virtual void on_taken(SessionId session, const Peer& peer) = 0;
    // These two tell the manager, and lead to Sessions::on_met and Sessions::on_lost. Only one of
    // them at a time is in progress for a node.
    virtual void meet(Meeting meeting) = 0;
    virtual void lose(SessionId session, const NodeLife& peer) = 0;
    virtual void undelivered(std::vector<Letter> letters) = 0;
    virtual void drop_address_record(Lsn record) = 0;
    virtual void notice(const std::string& text) = 0;
    virtual void alarm(const std::string& text) = 0;
    virtual void count_refusal(node::Refused why, const Error& error) = 0;

    // --- Questions, which are answered within the step ---

    virtual bool is_congested(SessionId session) const = 0;
    // Whether the other end has proved that it may speak for this peer.
    virtual bool is_genuine(SessionId session, const Peer& peer) const = 0;
    // What is known of the pool of the last process that on_taken() has named for this id.
    virtual std::optional<node::KnownPool> known_pool(NodeId node) const = 0;
    virtual bool may_dial(const std::string& address) const = 0;
    virtual uint64_t draw_secret() = 0;

    tl::unexpected<Error> refuse(node::Refused why, Errc code, const std::string& message) {
        tl::unexpected<Error> error = fail(code, message);
        count_refusal(why, error.value());
        return error;
    }

  protected:
    ~SessionEffects() = default;
};

}  // namespace cinnabar::ipc
