// Sessions on a stream of gRPC.
#pragma once

#include <memory>

#include <grpcpp/grpcpp.h>

#include "ipc/peer.grpc.pb.h"
#include "ipc/session/session.hpp"
#include "ipc/tls/trust.hpp"

namespace cinnabar::ipc {

std::unique_ptr<Dialer> make_dialer(std::shared_ptr<grpc::Channel> channel);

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
