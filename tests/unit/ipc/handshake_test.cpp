// How a session begins, packet by packet: the test is node 5.
#include <future>
#include <memory>
#include <string>

#include "branches.hpp"
#include "ipc/peer.grpc.pb.h"

namespace cinnabar::ipc_test {
namespace {

using v1::Packet;

Packet hello(uint32_t version = 1, uint64_t node = 5) {
    Packet packet;
    packet.mutable_hello()->set_version_min(version);
    packet.mutable_hello()->set_version_max(version);
    packet.mutable_hello()->mutable_life()->set_node(node);
    packet.mutable_hello()->mutable_life()->set_incarnation(1);
    packet.mutable_hello()->set_session(77);
    return packet;
}
Packet ready() {
    Packet packet;
    packet.mutable_ready();
    return packet;
}

// Opens a session, as node 5 would.
class Opening {
  public:
    explicit Opening(const std::string& address)
        : stub_(
              v1::Peer::NewStub(grpc::CreateChannel(address, grpc::InsecureChannelCredentials()))),
          stream_(stub_->Session(&context_)) {}

    // Nothing: the other side has ended it.
    std::optional<Packet> say(const Packet& packet) {
        Packet answer;
        if (!stream_->Write(packet) || !stream_->Read(&answer)) return {};
        return answer;
    }
    std::string why() { return stream_->Finish().error_message(); }

  private:
    const std::unique_ptr<v1::Peer::Stub> stub_;
    grpc::ClientContext context_;
    const std::unique_ptr<grpc::ClientReaderWriter<Packet, Packet>> stream_;
};

// Answers one with Hello, and never says that it is ready.
class Hesitating final : public v1::Peer::Service {
  public:
    std::promise<void> is_ready;  // the other side

  private:
    grpc::Status Session(grpc::ServerContext*,
                         grpc::ServerReaderWriter<Packet, Packet>* stream) override {
        for (Packet packet; stream->Read(&packet);) {
            if (packet.has_hello()) stream->Write(hello());
            if (packet.has_ready() && !std::exchange(has_heard_, true)) is_ready.set_value();
        }
        return grpc::Status::OK;
    }
    bool has_heard_ = false;
};

class Handshake : public IpcTest {};
INSTANTIATE_TEST_SUITE_P(Ipc, Handshake, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

// Both have opened one. That of the lower node stays.
TEST_P(Handshake, OfTwoSessionsAtOnceOneStays) {
    for (const uint64_t id : {1, 9}) {
        const std::string address = at(5) + "-" + std::to_string(id);
        Hesitating other;
        grpc::ServerBuilder builder;
        builder.AddListeningPort(address, grpc::InsecureServerCredentials());
        builder.RegisterService(&other);
        const auto server = builder.BuildAndStart();
        must(Log::create(town_.pool({10 + id}),
                         {.pool_bytes = 16 << 20, .segment_bytes = 64 << 10}));
        const auto node = must(GrpcNode::open(town_.pool({10 + id}), {.id = {id}},
                                              {.peers = {address}, .plain_text = true}));
        grpc::ServerBuilder own;
        must(node->serve(own, at(id)));
        other.is_ready.get_future().wait();
        Opening opening(at(id));
        ASSERT_TRUE(opening.say(hello()));
        const auto answer = opening.say(ready());
        EXPECT_EQ(answer.has_value(), id == 9) << "node " << id;
        if (!answer) EXPECT_TRUE(log_test::contains(opening.why(), "the other one stays"));
        server->Shutdown(std::chrono::system_clock::now());
    }
}

TEST_P(Handshake, WhoCannotBeUnderstoodIsTold) {
    const Branch server(town_, {2}, {});
    const auto refusal = [&](const Packet& packet) {
        Opening opening(at(2));
        EXPECT_FALSE(opening.say(packet));
        return opening.why();
    };
    EXPECT_TRUE(log_test::contains(refusal(hello(2)), "one side speaks versions 2 to 2"));
    EXPECT_TRUE(log_test::contains(refusal(hello(1, 0)), "no node is named so"));
    EXPECT_TRUE(log_test::contains(refusal(hello(1, 2)), "this is node 2 itself"));
    EXPECT_TRUE(log_test::contains(refusal(ready()), "begins with a hello"));
}

}  // namespace
}  // namespace cinnabar::ipc_test
