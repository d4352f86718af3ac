// An established session, as the node's transactions use it. A subclass adds its calls.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "ipc/core/handshake.hpp"
#include "ipc/session/session.hpp"

namespace cinnabar::ipc {

class Channel {
  public:
    Channel(std::shared_ptr<Session> session, const Peer& peer)
        : session_(std::move(session)), peer_(peer) {}
    Channel(const Channel&) = delete;
    virtual ~Channel() = default;

    Session& session() const { return *session_; }
    const Peer& peer() const { return peer_; }

    // No message of a transaction may overtake its long requests, because the callee would vote
    // without them. If one is still being sent, this returns true and calls `send_later` after it.
    virtual bool defers(const Tid& tid, std::function<void()> send_later) = 0;
    virtual bool has_unsent_requests() const = 0;
    // The session's reader calls it last.
    virtual void on_session_end(const std::string& why) = 0;

  private:
    const std::shared_ptr<Session> session_;
    const Peer peer_;
};

}  // namespace cinnabar::ipc
