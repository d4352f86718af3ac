// Calls take their transaction along, and what they did ends with it.
#include <atomic>
#include <future>
#include <memory>
#include <random>
#include <string>
#include <thread>
#include <vector>

#include "branches.hpp"

namespace cinnabar::ipc_test {
namespace {

class Calls : public IpcTest {};
INSTANTIATE_TEST_SUITE_P(Ipc, Calls, testing::Values(log_test::kCacheLine), log_test::medium_name);

TEST_P(Calls, WhatACallDidEndsWithTheTransaction) {
    Branch server(town_, {2}, {});
    const auto from = client({{2}});
    for (const bool commits : {true, false}) {
        Transaction change = from->node().begin();
        {
            const Attachment attached(change.tid());
            const grpc::Status status = add(*from, at(2), 5);
            ASSERT_TRUE(status.ok()) << status.error_message();
        }
        if (commits)
            must(change.commit());
        else
            change.abort();
    }
    EXPECT_EQ(server.balance_after(0), 5);
}

// 1 calls 2, which calls 3, which calls 4, which calls back.
TEST_P(Calls, TheyGoOnToOthersAndBack) {
    const std::vector<NodeId> all = {{1}, {2}, {3}, {4}};
    std::vector<std::unique_ptr<Branch>> branches;
    for (const NodeId id : all) {
        std::vector<NodeId> others = all;
        std::erase(others, id);
        branches.push_back(std::make_unique<Branch>(town_, id, others));
    }
    expect_peers(*branches[0]->node, {{2}});
    expect_peers(*branches[1]->node, {{3}});
    expect_peers(*branches[2]->node, {{4}});
    expect_peers(*branches[3]->node, {{1}});
    Transaction change = branches[0]->node->node().begin();
    {
        const Attachment attached(change.tid());
        const grpc::Status status = add(*branches[0]->node, at(2), 1, {3, 4, 1});
        ASSERT_TRUE(status.ok()) << status.error_message();
    }
    must(change.commit());
    for (const auto& branch : branches) EXPECT_EQ(branch->balance_after(0), 1);
}

// After the end it is refused at both sides, and its handler finds no transaction.
TEST_P(Calls, ATransactionThatHasEndedCallsNobody) {
    Branch server(town_, {2}, {});
    const auto from = client({{2}});
    Transaction change = from->node().begin();
    const Tid tid = change.tid();
    change.abort();
    const Attachment attached(tid);
    const grpc::Status status = add(*from, at(2), 5);
    EXPECT_EQ(status.error_code(), grpc::StatusCode::ABORTED) << status.error_message();
    EXPECT_EQ(server.balance(), 0);
}

TEST_P(Calls, WhoIsAttachedToNothingCallsWithoutATransaction) {
    Branch server(town_, {2}, {});
    const auto from = client({{2}});
    const grpc::Status status = add(*from, at(2), 5);
    EXPECT_EQ(status.error_code(), grpc::StatusCode::ABORTED);
    EXPECT_TRUE(log_test::contains(status.error_message(), "belongs to no transaction"))
        << status.error_message();
}

// The caller has given up, and the handler goes on. The abort covers what it did.
TEST_P(Calls, AReplyThatIsLostLeavesNothingBehind) {
    Branch server(town_, {2}, {});
    server.before_reply = [](grpc::ServerContext& context) {
        soon([&] { return context.IsCancelled(); });
        std::this_thread::sleep_for(milliseconds(100));
    };
    const auto from = client({{2}});
    Transaction change = from->node().begin();
    {
        const Attachment attached(change.tid());
        const grpc::Status status = add(*from, at(2), 5, {}, milliseconds(1000));
        EXPECT_EQ(status.error_code(), grpc::StatusCode::DEADLINE_EXCEEDED);
    }
    EXPECT_EQ(code_of(change.commit()), Errc::aborted);
    EXPECT_TRUE(is_soon_idle(server.node->node()));
    EXPECT_EQ(server.balance(), 0);
}

// The call fails behind the work, and the vote is lost with the trailers; gRPC may drop the
// connection, too. The server keeps what its owner hears to have committed.
TEST_P(Calls, MetadataOverTheLimitLeavesNoHalf) {
    Branch server(town_, {2}, {}), owner(town_, {1}, {{2}});
    expect_peers(*owner.node, {{2}});
    int kept = 0;
    for (const size_t bytes : {20'000, 70'000}) {
        server.before_reply = [&](auto& context) {
            context.AddTrailingMetadata("a", std::string(bytes, 'x'));
        };
        Transaction change = owner.node->node().begin();
        const Attachment attached(change.tid());
        EXPECT_EQ(add(*owner.node, at(2), 5).ok(), bytes == 20'000);
        if (change.commit()) kept += 5;
        ASSERT_TRUE(is_soon_idle(server.node->node()));
        EXPECT_EQ(server.balance(), kept);
    }
    EXPECT_GE(kept, 5);
}

TEST_P(Calls, ANodeWithTwoParentsVotesForBoth) {
    Branch last(town_, {4}, {}), left(town_, {2}, {{4}}), right(town_, {3}, {{4}});
    for (const Branch* parent : {&left, &right}) expect_peers(*parent->node, {{4}});
    const auto from = client({{2}, {3}});
    Transaction change = from->node().begin();
    const Attachment attached(change.tid());
    for (const uint64_t parent : {2, 3}) ASSERT_TRUE(add(*from, at(parent), 1, {4}).ok());
    must(change.commit());
    EXPECT_EQ(last.balance_after(0), 2);
}

// They belong to the transaction of the thread that made them, whoever asks for the reply, if
// anybody.
TEST_P(Calls, RepliesAreFetchedLaterOrNever) {
    Branch server(town_, {2}, {});
    const auto from = client({{2}});
    const auto stub = test::Bank::NewStub(from->channel(at(2)));
    Transaction change = from->node().begin();
    test::Change by_one;
    by_one.set_by(1);
    test::Done done[2];
    std::promise<void> is_through;
    grpc::CompletionQueue queue;
    grpc::ClientContext contexts[2];
    std::optional<Attachment> attached(change.tid());
    const auto later = stub->AsyncAdd(&contexts[0], by_one, &queue);
    stub->async()->Add(&contexts[1], &by_one, &done[1],
                       [&](const grpc::Status&) { is_through.set_value(); });
    attached.reset();
    const auto early = change.commit();
    ASSERT_EQ(code_of(early), Errc::working);
    EXPECT_NE(early.error().message.find("wait for every call"), std::string::npos);
    grpc::Status status;
    void* tag = &status;
    bool ok = false;
    later->Finish(&done[0], &status, tag);
    EXPECT_TRUE(queue.Next(&tag, &ok) && status.ok());
    EXPECT_TRUE(soon([&] { return change.commit().has_value(); }));
    EXPECT_EQ(server.balance_after(0), 2);
    is_through.get_future().wait();
}

// It passes the interceptors, and no handler.
TEST_P(Calls, AMethodThatIsNotThereLeavesNothing) {
    const auto server = must(GrpcNode::open_without_log({}, {.plain_text = true}));
    grpc::ServerBuilder builder;
    must(server->serve(builder, at(2)));
    const auto from = client({{2}});
    Transaction change = from->node().begin();
    const Attachment attached(change.tid());
    EXPECT_EQ(add(*from, at(2), 1).error_code(), grpc::UNIMPLEMENTED);
    must(change.commit());
    EXPECT_TRUE(is_soon_idle(server->node()));
}

// It has lost what it had done.
TEST_P(Calls, AServerThatRestartsWithinATransactionAbortsIt) {
    auto server = std::make_unique<Branch>(town_, NodeId{2}, std::vector<NodeId>());
    const auto from = client({{2}});
    Transaction change = from->node().begin();
    {
        const Attachment attached(change.tid());
        ASSERT_TRUE(add(*from, at(2), 5).ok());
    }
    server.reset();
    server = std::make_unique<Branch>(town_, NodeId{2}, std::vector<NodeId>());
    expect_peers(*from, {{2}});
    EXPECT_EQ(node_test::code_of(change.commit()), Errc::aborted);
    EXPECT_EQ(server->balance(), 0);
}

using Stream = grpc::ClientReaderWriter<test::Change, test::Done>;

bool add_by(Stream& stream, int by) {
    test::Change change;
    change.set_by(by);
    test::Done done;
    return stream.Write(change) && stream.Read(&done);
}

// A stream is one call.
TEST_P(Calls, AStreamThatIsOpenKeepsTheCommitBack) {
    Branch server(town_, {2}, {});
    const auto from = client({{2}});
    const auto stub = test::Bank::NewStub(from->channel(at(2)));
    Transaction change = from->node().begin();
    grpc::ClientContext context;
    std::unique_ptr<Stream> stream;
    {
        const Attachment attached(change.tid());
        stream = stub->AddAll(&context);
    }
    EXPECT_TRUE(add_by(*stream, 2));
    EXPECT_EQ(node_test::code_of(change.commit()), Errc::working);
    EXPECT_TRUE(add_by(*stream, 3));
    stream->WritesDone();
    ASSERT_TRUE(stream->Finish().ok());
    must(change.commit());
    EXPECT_EQ(server.balance_after(0), 5);
}

TEST_P(Calls, AStreamOfATransactionThatHasEndedFails) {
    Branch server(town_, {2}, {});
    const auto from = client({{2}});
    const auto stub = test::Bank::NewStub(from->channel(at(2)));
    Transaction change = from->node().begin();
    const Tid tid = change.tid();
    change.abort();
    grpc::ClientContext context;
    const Attachment attached(tid);
    const auto stream = stub->AddAll(&context);
    EXPECT_FALSE(add_by(*stream, 2));
    context.TryCancel();
    const grpc::Status status = stream->Finish();
    EXPECT_EQ(status.error_code(), grpc::StatusCode::ABORTED) << status.error_message();
}

// Its owner has given up before it was through: the work that was done goes with the transaction.
TEST_P(Calls, AStreamThatIsGivenUpEndsWithTheTransaction) {
    Branch server(town_, {2}, {});
    const auto from = client({{2}});
    const auto stub = test::Bank::NewStub(from->channel(at(2)));
    Transaction change = from->node().begin();
    {
        const Attachment attached(change.tid());
        grpc::ClientContext context;
        const auto stream = stub->AddAll(&context);
        EXPECT_TRUE(add_by(*stream, 2));
        context.TryCancel();
        (void)stream->Finish();
    }
    change.abort();
    while (server.accounts.open() > 0) std::this_thread::sleep_for(milliseconds(1));
    EXPECT_EQ(server.balance(), 0);
}

// The client calls 2, which calls 3 and 4. Nobody keeps anything.
TEST_P(Calls, AnAbortReachesWhoeverTookPart) {
    Branch first(town_, {2}, {{3}, {4}}), second(town_, {3}, {}), third(town_, {4}, {});
    expect_peers(*first.node, {{3}, {4}});
    const auto from = client({{2}});
    Transaction change = from->node().begin();
    {
        const Attachment attached(change.tid());
        ASSERT_TRUE(add(*from, at(2), 1, {3}).ok());
        ASSERT_TRUE(add(*from, at(2), 1, {4}).ok());
    }
    EXPECT_EQ(first.accounts.open() + second.accounts.open() + third.accounts.open(), 3u);
    change.abort();
    for (Branch* branch : {&first, &second, &third}) {
        while (branch->accounts.open() > 0) std::this_thread::sleep_for(milliseconds(1));
        EXPECT_EQ(branch->balance(), 0);
    }
}

// A transaction stays with the server that it has called first. When one is gone others are served.
TEST_P(Calls, SeveralServersOfAService) {
    auto first = std::make_unique<Branch>(town_, NodeId{2}, std::vector<NodeId>());
    Branch second(town_, {3}, {});
    const std::vector<std::string> servers = {at(2), at(3)};
    const auto from = client({{2}, {3}});
    const auto change_twice = [&] {
        Transaction change = from->node().begin();
        const Attachment attached(change.tid());
        for (int i = 0; i < 2; ++i) {
            const grpc::Status status = add(from->channel_to_one_of(servers), 1);
            EXPECT_TRUE(status.ok()) << status.error_message();
        }
        EXPECT_EQ((first ? first->accounts.open() : 0) + second.accounts.open(), 1u);
        must(change.commit());
        while ((first ? first->accounts.open() : 0) + second.accounts.open() > 0)
            std::this_thread::sleep_for(milliseconds(1));
    };
    for (int i = 0; i < 10; ++i) change_twice();
    EXPECT_EQ(first->balance(), 10);
    EXPECT_EQ(second.balance(), 10);
    first.reset();
    while (from->wait_for(at(2), {})) std::this_thread::sleep_for(milliseconds(1));
    for (int i = 0; i < 10; ++i) change_twice();
    EXPECT_EQ(second.balance(), 30);
}

// What a thief, or a network that repeats itself, sends: the tag of a call that has come.
class Tagged {
  public:
    explicit Tagged(const std::string& address)
        : stub_(test::Bank::NewStub(
              grpc::CreateChannel(address, grpc::InsecureChannelCredentials()))) {}

    grpc::Status add(const std::string& tag) const {
        grpc::ClientContext context;
        context.AddMetadata("cinnabar-call-bin", tag);
        test::Change change;
        change.set_by(1);
        test::Done done;
        return stub_->Add(&context, change, &done);
    }

  private:
    const std::unique_ptr<test::Bank::Stub> stub_;
};

TEST_P(Calls, ACallThatComesTwiceIsMadeOnce) {
    Branch server(town_, {2}, {});
    const auto from = client({{2}});
    Transaction change = from->node().begin();
    {
        const Attachment attached(change.tid());
        ASSERT_TRUE(add(*from, at(2), 5).ok());
    }
    const Tagged again(at(2));
    server.is_careless = true;  // its caller hears the refusal all the same
    const grpc::Status twice = again.add(server.last_tag);
    EXPECT_EQ(twice.error_code(), grpc::StatusCode::ABORTED) << twice.error_message();
    must(change.commit());
    EXPECT_EQ(server.balance_after(0), 5);
    const grpc::Status late = again.add(server.last_tag);
    EXPECT_EQ(late.error_code(), grpc::StatusCode::ABORTED) << late.error_message();
    EXPECT_EQ(server.balance(), 5);
}

// A tag that is cut short names no session. Whatever else comes, the node serves others.
TEST_P(Calls, TagsThatCannotBeAreRefused) {
    Branch server(town_, {2}, {});
    const auto from = client({{2}});
    const auto change = [&] {
        Transaction transaction = from->node().begin();
        const Attachment attached(transaction.tid());
        ASSERT_TRUE(add(*from, at(2), 5).ok());
        must(transaction.commit());
    };
    change();
    const std::string tag = server.last_tag;
    const Tagged stranger(at(2));
    std::mt19937_64 random(1);
    EXPECT_FALSE(stranger.add(std::string(100'000, 'x')).ok());
    for (size_t bytes = 0; bytes < tag.size(); ++bytes)
        EXPECT_FALSE(stranger.add(tag.substr(0, bytes)).ok()) << bytes;
    for (int i = 0; i < 500; ++i) {
        std::string changed = tag;
        for (uint64_t changes = 1 + random() % 3; changes > 0; --changes)
            changed[random() % changed.size()] = static_cast<char>(random());
        (void)stranger.add(changed);
    }
    change();
}

// Its handlers begin and end in threads of gRPC, which no vote may hold up.
TEST_P(Calls, ACallbackServiceIsAsGoodAsAnother) {
    class Callback final : public test::Bank::CallbackService {
      public:
        grpc::ServerUnaryReactor* Add(grpc::CallbackServerContext* context,
                                      const test::Change* change, test::Done*) override {
            auto* reactor = context->DefaultReactor();
            const auto tid = node->current(*context);
            const auto added = tid ? accounts.add(*tid, 1, change->by()) : fail(tid.error());
            reactor->Finish(added ? grpc::Status::OK : status_of(added.error()));
            return reactor;
        }
        Accounts accounts{"accounts"};
        std::unique_ptr<GrpcNode> node;
    } server;
    server.node = must(GrpcNode::open(town_.pool({2}), {.id = {2}, .services = {&server.accounts}},
                                      town_.peers({})));
    grpc::ServerBuilder builder;
    builder.RegisterService(&server);
    must(server.node->serve(builder, at(2)));
    const auto from = client({{2}});
    Transaction change = from->node().begin();
    {
        const Attachment attached(change.tid());
        for (int i = 0; i < 20; ++i) ASSERT_TRUE(add(*from, at(2), 1).ok());
    }
    must(change.commit());
    while (server.accounts.balance(1) == 0) std::this_thread::sleep_for(milliseconds(1));
    EXPECT_EQ(server.accounts.balance(1), 20);
    server.node.reset();
}

// Contexts of calls come and go in the same places.
TEST_P(Calls, EachOfManyFindsItsOwnTransaction) {
    Branch server(town_, {2}, {});
    const auto from = client({{2}});
    std::atomic<int> failed = 0;
    {
        std::vector<std::jthread> callers;
        for (int i = 0; i < 8; ++i)
            callers.emplace_back([&] {
                Transaction change = from->node().begin();
                const Attachment attached(change.tid());
                for (int call = 0; call < 300; ++call) failed += !add(*from, at(2), 1).ok();
                failed += !change.commit();
            });
    }
    EXPECT_EQ(failed, 0);
}

}  // namespace
}  // namespace cinnabar::ipc_test
