// Sessions over gRPC, packet by packet: the test is node 5. These cases concern gRPC's own calls
// and limits, real identities, or a close. The others run on the simulated link
// (tests/verify/session).
#include <future>
#include <memory>
#include <string>

#include "branches.hpp"
#include "opening.hpp"

namespace cinnabar::ipc_test {
namespace {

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

}  // namespace
}  // namespace cinnabar::ipc_test
