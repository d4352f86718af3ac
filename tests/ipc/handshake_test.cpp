// How a session begins, packet by packet: the test is node 5.
#include <sys/socket.h>
#include <sys/un.h>

#include <future>
#include <memory>
#include <string>

#include "branches.hpp"
#include "opening.hpp"

namespace cinnabar::ipc_test {
namespace {

// Answers one with Hello, and says that it is ready only when the test does so for it.
class Hesitating final : public v1::Peer::Service {
  public:
    std::promise<void> is_ready;  // the other side
    std::atomic<grpc::ServerReaderWriter<Packet, Packet>*> session = nullptr;

  private:
    grpc::Status Session(grpc::ServerContext*,
                         grpc::ServerReaderWriter<Packet, Packet>* stream) override {
        session = stream;
        for (Packet packet; stream->Read(&packet);) {
            Packet answer = hello();
            answer.mutable_hello()->set_session(packet.hello().session());
            if (packet.has_hello()) stream->Write(answer);
            if (packet.has_ready() && !std::exchange(has_heard_, true)) is_ready.set_value();
        }
        return grpc::Status::OK;
    }
    bool has_heard_ = false;
};

class Handshake : public IpcTest {};
INSTANTIATE_TEST_SUITE_P(Ipc, Handshake, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

// These two salts, found by trying, give one name and two incarnations.
TEST_P(Handshake, ANamesakeDoesNotEndAClientsSession) {
    const Branch server(town_, {2}, {});
    const NodeId name{NodeId::kWithoutLog | 0x6072961d5192};
    const auto namesake_is_taken = [&] {
        return Opening(at(2)).is_taken_for({name, 0x529beece}, 2043207);
    };
    {
        Opening first(at(2));
        ASSERT_TRUE(first.is_taken_for({name, 0xaa4e900f}, 1320835) && first.say(ready()));
        EXPECT_FALSE(namesake_is_taken());
    }
    EXPECT_TRUE(soon(namesake_is_taken));
}

// Both have said hello before either is ready.
TEST_P(Handshake, ANamesakeThatHasWaitedDoesNotEither) {
    const Branch server(town_, {2}, {});
    const NodeId name{NodeId::kWithoutLog | 0x6072961d5192};
    Opening first(at(2)), namesake(at(2));
    ASSERT_TRUE(namesake.is_taken_for({name, 0x529beece}, 2043207));
    ASSERT_TRUE(first.is_taken_for({name, 0xaa4e900f}, 1320835) && first.say(ready()));
    EXPECT_FALSE(namesake.say(ready()));
}

// Both have opened one. That of the lower node stays, even if the other's Ready comes last.
TEST_P(Handshake, OfTwoSessionsAtOnceOneStays) {
    for (const uint64_t id : {1, 2, 9}) {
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
        if (id == 2) {
            other.session.load()->Write(ready());
            must(node->wait_for(address, milliseconds(60'000)));
        }
        const auto answer = opening.say(ready());
        EXPECT_EQ(answer.has_value(), id == 9) << "node " << id;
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
    EXPECT_TRUE(log_test::contains(refusal(hello(2)), "one side supports 2 to 2"));
    EXPECT_TRUE(log_test::contains(refusal(hello(1, 0)), "invalid node id"));
    EXPECT_TRUE(log_test::contains(refusal(hello(1, 2)), "two nodes have the same id 2"));
    EXPECT_TRUE(log_test::contains(refusal(ready()), "must begin with a hello"));
}

// A call as node 5 makes it, which has this session.
grpc::Status call_as_five(const std::string& address, const node::Call& call) {
    grpc::ClientContext context;
    ipc::ProtoWriter tag;
    ipc::encode(ipc::TaggedCall{call, 77}, tag);
    context.AddMetadata("cinnabar-call-bin", std::string(tag.view()));
    test::Done done;
    return test::Bank::NewStub(grpc::CreateChannel(address, grpc::InsecureChannelCredentials()))
        ->Add(&context, {}, &done);
}

// T16
TEST_P(Handshake, AKnownNodeHasNoSayInTheTransactionsOfOthers) {
    Branch server(town_, {2}, {}), owner(town_, {1}, {{2}});
    expect_peers(*owner.node, {{2}});
    Transaction change = owner.node->node().begin();
    const Tid tid = change.tid();
    const Attachment attached(tid);
    ASSERT_TRUE(add(*owner.node, at(2), 5).ok());
    Opening stranger(at(2));
    ASSERT_TRUE(stranger.say(hello()) && stranger.say(ready()));
    const commit::CallTag guessed{tid, {{5}, 1}, server.node->node().life(), 1, tid.birth};
    EXPECT_EQ(call_as_five(at(2), {guessed}).error_code(), grpc::PERMISSION_DENIED);
    stranger.tell(commit::Ended{tid, Outcome::aborted, {}});
    EXPECT_TRUE(server.has_noticed("node 5 is not authorised to send 'ended' for transaction " +
                                   text_of(tid)));
    EXPECT_EQ(server.refused("stranger"), 2u);
    must(change.commit());
    EXPECT_EQ(server.balance_after(0), 5);
}

// T43. Nor does it help to have heard a message of somebody who takes part.
TEST_P(Handshake, OnlyWhoTakesPartCanNameHimselfTheCoordinator) {
    Branch early(town_, {4}, {}, {.can_coordinate = false}), coordinator(town_, {1}, {});
    const auto owner = client({{4}, {1}});
    Transaction change = owner->node().begin();
    const Attachment attached(change.tid());
    ASSERT_TRUE(add(*owner, at(4), 5).ok());
    const uint64_t overheard = ipc::proof_of_key(ipc::decode_call(early.last_tag)->call.key, {1});
    Opening stranger(at(4));
    ASSERT_TRUE(stranger.say(hello()) && stranger.say(ready()));
    for (const uint64_t proof : {uint64_t{0}, overheard}) {
        stranger.tell(commit::Prepare{change.tid(), {{5}, 1}}, proof);
        stranger.tell(commit::Ended{change.tid(), Outcome::aborted, {}}, proof);
    }
    EXPECT_TRUE(soon([&] { return early.refused("stranger") == 4; }));
    ASSERT_TRUE(add(*owner, at(1), 5).ok());
    must(change.commit());
    EXPECT_EQ(early.balance_after(0), 5);
}

// T44: the coordinator has restarted, and a voter has not heard of the abort.
TEST_P(Handshake, ATransactionUnderAnOldTidDoesNotAnswerForThat) {
    for (const bool commits : {true, false}) {
        std::optional<Branch> voter, coordinator;
        voter.emplace(town_, NodeId{2}, std::vector<NodeId>{});
        expect_peers(*coordinator.emplace(town_, NodeId{1}, std::vector<NodeId>{{2}}).node, {{2}});
        const auto owner = client({{1}, {2}});
        Transaction change = must(owner->begin_at(at(1)));
        const Attachment attached(change.tid());
        ASSERT_TRUE(add(*owner, at(2), 5).ok());
        voter.reset();
        const NodeLife earlier = coordinator->node->node().life(), five{{5}, 1};
        Node& again = coordinator.emplace(town_, NodeId{1}, std::vector<NodeId>{{2}}).node->node();
        Opening stranger(at(1));
        ASSERT_TRUE(stranger.say(hello()) && stranger.say(ready()));
        const auto call = [&](const Tid& tid, const NodeLife& named) {
            return call_as_five(at(1), {{tid, five, again.life(), 1, named}, std::chrono::hours(1)})
                .ok();
        };
        EXPECT_FALSE(call({earlier, 1}, five)) << "it would speak as the owner";
        EXPECT_FALSE(call(change.tid(), owner->node().life())) << "no client coordinates";
        ASSERT_TRUE(call(change.tid(), five));
        if (commits) stranger.tell(commit::Ended{change.tid(), Outcome::committed, {}});
        ASSERT_TRUE(!commits || is_soon_idle(again));
        EXPECT_TRUE(
            is_soon_idle(voter.emplace(town_, NodeId{2}, std::vector<NodeId>{}).node->node()));
        EXPECT_EQ(voter->balance(), 0);
    }
}

TEST_P(Handshake, ALaterLifeOfTheOwnerIsAStranger) {
    Branch server(town_, {2}, {});
    const NodeLife five{{5}, 1};
    Opening first(at(2));
    ASSERT_TRUE(first.say(hello()) && first.say(ready()));
    const Tid tid{{{6}, 1}, 1};
    ASSERT_TRUE(call_as_five(at(2), {{tid, five, server.node->node().life(), 1, five},
                                     std::chrono::hours(1)})
                    .ok());
    Packet later = hello(1, 6);
    later.mutable_hello()->mutable_life()->set_incarnation(2);
    Opening owner(at(2));
    ASSERT_TRUE(owner.say(later) && owner.say(ready()));
    owner.tell(commit::Ended{tid, Outcome::aborted, {}});
    EXPECT_TRUE(server.has_noticed("node 6 is not authorised to send 'ended'"));
}

// T17; and T28: the deadline has come with the call, and the voter asks then.
TEST_P(Handshake, AVoterAsksAtTheDeadlineAndNoCallOutlivesItsSession) {
    Branch server(town_, {2}, {});
    const NodeLife five{{5}, 1};
    node::Call call{{{five, 1}, five, server.node->node().life(), 1, five}, milliseconds(1000)};
    {
        Opening opening(at(2));
        ASSERT_TRUE(opening.say(hello()) && opening.say(ready()));
        ASSERT_TRUE(call_as_five(at(2), call).ok());
        EXPECT_TRUE(opening.say({}).value().messages(0).has_inquiry());
    }
    EXPECT_TRUE(server.has_noticed("lost node 5.1"));
    call.tag.tid.sequence = 2;
    EXPECT_EQ(call_as_five(at(2), call).error_code(), grpc::ABORTED);
    EXPECT_EQ(server.accounts.open(), 1u);
}

// Node 5 leaves the server in doubt, restarts, and says hello in `second`.
void restart_with_a_transaction_open(Branch& server, const std::string& address, Opening& second) {
    const NodeLife five{{5}, 1};
    {
        Opening first(address);
        ASSERT_TRUE(first.say(hello()) && first.say(ready()));
        ASSERT_TRUE(call_as_five(address, {{{five, 1}, five, server.node->node().life(), 1, five},
                                           std::chrono::hours(1)})
                        .ok());
    }
    ASSERT_TRUE(server.has_noticed("lost node 5.1"));
    Packet restarted = hello();
    restarted.mutable_hello()->mutable_life()->set_incarnation(2);
    ASSERT_TRUE(second.say(restarted));
}

// The other node holds its answers until it has Ready, and may exit before that.
TEST_P(Handshake, NoMessageOvertakesReady) {
    // The server repeats its inquiry while this delays its handshake.
    const auto delay = [](const std::string& notice) {
        if (notice == "connected to node 5.2") std::this_thread::sleep_for(milliseconds(500));
    };
    Branch server(town_, {2}, {}, {}, {.on_notice = delay});
    Opening second(at(2));
    ASSERT_NO_FATAL_FAILURE(restart_with_a_transaction_open(server, at(2), second));
    EXPECT_TRUE(second.say(ready()).value().has_ready());
    EXPECT_TRUE(second.say({}).value().messages(0).has_inquiry());
}

TEST_P(Handshake, ANodeThatClosesSendsWhatWaitedForReady) {
    std::promise<void> is_held;
    // The server repeats its inquiry during the first pause, and begins to close in the second.
    const auto delay = [&](const std::string& notice) {
        if (notice != "connected to node 5.2") return;
        std::this_thread::sleep_for(milliseconds(500));
        is_held.set_value();
        std::this_thread::sleep_for(milliseconds(50));
    };
    std::optional<Branch> server(std::in_place, town_, NodeId{2}, std::vector<NodeId>{},
                                 GrpcOptions{}, NodeOptions{.on_notice = delay});
    Opening second(at(2));
    ASSERT_NO_FATAL_FAILURE(restart_with_a_transaction_open(*server, at(2), second));
    const auto closed = std::async(std::launch::async, [&] {
        is_held.get_future().wait();
        server.reset();
    });
    EXPECT_TRUE(second.say(ready()).value().has_ready());
    EXPECT_TRUE(second.receive().value().messages(0).has_inquiry());
}

TEST_P(Handshake, AMessageThatCannotBeEndsItsSessionAlone) {
    Branch server(town_, {2}, {});
    const auto other = client({{2}});
    Transaction change = must(other->begin_at(at(2)));
    Packet unknown, huge;
    unknown.add_messages();  // as one of a later version is read
    huge.add_addresses()->set_address(std::string(5 << 20, 'x'));
    uint64_t node = 5;  // A node that returns before its last session is gone may get no answer.
    for (const Packet& packet : {unknown, huge}) {
        Opening opening(at(2));
        ASSERT_TRUE(opening.say(hello(1, node++)) && opening.say(ready()));
        EXPECT_FALSE(opening.say(packet));
    }
    EXPECT_EQ(server.refused("malformed"), 1u);
    must(change.commit());
}

TEST_P(Handshake, ALaterVersionThatKnowsThisOneIsMet) {
    const Branch server(town_, {2}, {});
    Packet newer = hello();
    newer.mutable_hello()->set_version_max(7);
    EXPECT_EQ(Opening(at(2)).say(newer).value().hello().version_max(), 1u);
}

TEST_P(Handshake, WhoNeverAnswersIsNamed) {
    const int mute = ::socket(AF_UNIX, SOCK_STREAM, 0);
    sockaddr_un name = {.sun_family = AF_UNIX, .sun_path = {}};
    (folder_ / "5").string().copy(name.sun_path, sizeof name.sun_path - 1);
    ASSERT_TRUE(::bind(mute, reinterpret_cast<sockaddr*>(&name), sizeof name) == 0 &&
                ::listen(mute, 9) == 0);
    Branch server(town_, {2}, {{5}});
    must(client({{2}})->begin_at(at(2)));
    EXPECT_TRUE(server.has_noticed(at(5) + ": it did not answer"));
    ::close(mute);
}

}  // namespace
}  // namespace cinnabar::ipc_test
