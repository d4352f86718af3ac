// A stream of packets between two nodes, as either side has it. Sending never blocks: packets wait
// until the other side takes them, and a session for which too many wait ends.
#pragma once

#include <memory>
#include <string>

#include <grpcpp/grpcpp.h>

#include "ipc/peer.grpc.pb.h"
#include "ipc/tls/trust.hpp"

namespace cinnabar::ipc {

class Session {
  public:
    // In threads of gRPC: it must not block.
    class Hearer {
      public:
        // Another node has opened it.
        virtual void hear_begin(const std::shared_ptr<Session>& session) = 0;
        // One packet after another.
        virtual void hear(const std::shared_ptr<Session>& session, const v1::Packet& packet) = 0;
        // The last that is heard of it; once, of each session. `why` is for people.
        virtual void hear_end(const std::shared_ptr<Session>& session, const std::string& why) = 0;

      protected:
        ~Hearer() = default;
    };

    Session() = default;
    Session(const Session&) = delete;
    Session& operator=(const Session&) = delete;
    virtual ~Session() = default;

    // Any thread. What is sent to the end, or later, is lost.
    virtual void send(v1::Packet packet) = 0;
    // Who the other side is, as far as it was proved. When something was heard.
    virtual Identity other() const = 0;
    // The other side hears why, if it has opened the session, and nothing is on its way to it.
    virtual void end(const std::string& why) = 0;
    // Ends it behind what was sent, if the other side takes that.
    virtual void close() = 0;
    // So much waits that nothing should be added for the sake of others.
    virtual bool is_congested() const = 0;
    // It has no connection of its own (tunnel.hpp).
    virtual bool is_relayed() const { return false; }
};

// The hearer outlives the session.
std::shared_ptr<Session> open_session(const std::shared_ptr<grpc::Channel>& channel,
                                      Session::Hearer& hearer);

// Takes the sessions that others open.
class SessionService final : public v1::Peer::CallbackService {
  public:
    SessionService(ipc::Session::Hearer& hearer, const Trust& trust)
        : hearer_(hearer), trust_(trust) {}
    grpc::ServerBidiReactor<v1::Packet, v1::Packet>* Session(
        grpc::CallbackServerContext* context) override;
    grpc::ServerUnaryReactor* Join(grpc::CallbackServerContext* context, const v1::Nothing*,
                                   v1::Nothing*) override;

  private:
    ipc::Session::Hearer& hearer_;
    const Trust& trust_;
};

}  // namespace cinnabar::ipc
