// A session, packet by packet: the test is node 5.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "ipc/core/wire.hpp"
#include "ipc/grpc/credentials.hpp"
#include "ipc/peer.grpc.pb.h"

namespace cinnabar::ipc_test {

using v1::Packet;

inline Packet hello(uint32_t version = 1, uint64_t node = 5) {
    Packet packet;
    packet.mutable_hello()->set_version_min(version);
    packet.mutable_hello()->set_version_max(version);
    packet.mutable_hello()->mutable_life()->set_node(node);
    packet.mutable_hello()->mutable_life()->set_incarnation(1);
    packet.mutable_hello()->set_session(77);
    return packet;
}
inline Packet ready() {
    Packet packet;
    packet.mutable_ready();
    return packet;
}

// Opens a session, as node 5 would.
class Opening {
  public:
    explicit Opening(const std::string& address, const GrpcOptions& as = {.plain_text = true})
        : stub_(v1::Peer::NewStub(grpc::CreateChannel(
              address, ipc::Credentials(ipc::Trust::make(as).value()).for_channels()))),
          stream_(stub_->Session(&context_)) {}

    // Nothing: the other side has ended it.
    std::optional<Packet> say(const Packet& packet) {
        if (!stream_->Write(packet)) return {};
        return receive();
    }
    std::optional<Packet> receive() {
        Packet answer;
        if (!stream_->Read(&answer)) return {};
        return answer;
    }
    void tell(const Packet& packet) { stream_->Write(packet); }
    void tell(const commit::Message& message, uint64_t proof = 0) {
        ipc::ProtoWriter bytes;
        bytes.nested(Packet::kMessagesFieldNumber, [&] { ipc::encode(message, proof, bytes); });
        tell(ipc::parse_packet(bytes.view()).value());
    }
    // As a process without a log.
    bool is_taken_for(const NodeLife& life, uint64_t salt) {
        Packet packet = hello();
        *packet.mutable_hello()->mutable_life() = ipc::encode(life);
        packet.mutable_hello()->set_salt(salt);
        return say(packet).has_value();
    }
    std::string why() { return stream_->Finish().error_message(); }

  private:
    const std::unique_ptr<v1::Peer::Stub> stub_;
    grpc::ClientContext context_;
    const std::unique_ptr<grpc::ClientReaderWriter<Packet, Packet>> stream_;
};

}  // namespace cinnabar::ipc_test
