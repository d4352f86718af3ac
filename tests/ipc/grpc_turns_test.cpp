// gRPC calls that one transaction has in flight together.
#include "branches.hpp"
#include "members.hpp"

namespace cinnabar::ipc_test {
namespace {

class ParallelCalls : public StoreNodes {};
INSTANTIATE_TEST_SUITE_P(Ipc, ParallelCalls, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

// Add increments a number. AddAll does the same for each message.
struct CountingBank final : test::Bank::Service {
    grpc::Status Add(grpc::ServerContext* context, const test::Change*, test::Done*) override {
        const Attachment attached(must(node->current(*context)));
        const Done done = counter.increment("sum");
        return done ? grpc::Status::OK : status_of(done.error());
    }
    grpc::Status AddAll(grpc::ServerContext* context,
                        grpc::ServerReaderWriter<test::Done, test::Change>* stream) override {
        for (test::Change change; stream->Read(&change); stream->Write({}))
            EXPECT_TRUE(Add(context, &change, nullptr).ok());
        return grpc::Status::OK;
    }

    StoreNode counter;
    std::unique_ptr<GrpcNode> node;
};

TEST_P(ParallelCalls, OfGrpcRunInTurnButDoNotWaitForAStream) {
    const std::string address = "unix:" + file_at("grpc");
    must(Log::create(pool_of(5), {.pool_bytes = 8 << 20, .segment_bytes = 64 << 10}));
    CountingBank bank;
    bank.node = must(GrpcNode::open(pool_of(5), {.id = {5}, .services = {&bank.counter.store}},
                                    {.plain_text = true}));
    grpc::ServerBuilder builder;
    builder.RegisterService(&bank);
    must(bank.node->serve(builder, address));
    const auto client =
        must(GrpcNode::open_without_log({}, {.peers = {address}, .plain_text = true}));
    must(client->wait_for(address, milliseconds(60'000)));

    Transaction transaction = client->node().begin();
    const Attachment attached(transaction.tid());
    grpc::ClientContext context;
    const auto stub = test::Bank::NewStub(client->channel(address));
    const auto stream = stub->AddAll(&context);
    test::Done reply;
    ASSERT_TRUE(stream->Write({}) && stream->Read(&reply));
    std::vector<std::future<bool>> calls(10);
    for (auto& one : calls)
        one = std::async(std::launch::async, [&] {
            const Attachment also(transaction.tid());
            return add(client->channel(address), 1).ok();
        });
    for (auto& one : calls) EXPECT_TRUE(one.get());
    ASSERT_TRUE(stream->WritesDone() && stream->Finish().ok());
    must(transaction.commit());
    const Transaction reading = bank.node->node().begin();
    EXPECT_EQ(must(bank.counter.store.get(reading.tid(), "sum")), "11");
}

}  // namespace
}  // namespace cinnabar::ipc_test
