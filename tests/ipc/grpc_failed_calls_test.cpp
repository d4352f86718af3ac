// A gRPC call that has failed after it may have written dooms its transaction.
#include "branches.hpp"
#include "members.hpp"

namespace cinnabar::ipc_test {
namespace {

// Add increments a number unless the amount is 0, and then fails or stalls as the test says.
struct FaultyBank final : test::Bank::Service {
    grpc::Status Add(grpc::ServerContext* context, const test::Change* change,
                     test::Done* reply) override {
        const Attachment attached(must(node->current(*context)));
        if (change->by() != 0) must(counter.increment("sum"));
        reply->set_padding(std::string(reply_bytes, 'x'));
        has_begun = true;
        is_stalled.wait(true);
        return status;
    }

    grpc::Status status;
    size_t reply_bytes = 0;
    std::atomic<bool> has_begun = false, is_stalled = false;
    StoreNode counter;
    std::unique_ptr<GrpcNode> node;
};

class FailedGrpcCalls : public StoreNodes {
  protected:
    void SetUp() override {
        StoreNodes::SetUp();
        address_ = "unix:" + file_at("grpc");
        must(Log::create(pool_of(5), {.pool_bytes = 8 << 20, .segment_bytes = 64 << 10}));
        bank_.node = must(GrpcNode::open(
            pool_of(5), {.id = {5}, .services = {&bank_.counter.store}}, {.plain_text = true}));
        grpc::ServerBuilder builder;
        builder.RegisterService(&bank_);
        must(bank_.node->serve(builder, address_));
        client_ = must(GrpcNode::open_without_log({}, {.peers = {address_}, .plain_text = true}));
        must(client_->wait_for(address_, milliseconds(60'000)));
    }
    void TearDown() override {
        client_.reset();
        bank_.node.reset();
        StoreNodes::TearDown();
    }
    grpc::StatusCode add_in(const Transaction& transaction, int amount,
                            grpc::ClientContext& context) const {
        const Attachment attached(transaction.tid());
        test::Change change;
        change.set_by(amount);
        test::Done reply;
        return test::Bank::NewStub(client_->channel(address_))
            ->Add(&context, change, &reply)
            .error_code();
    }

    std::string address_;
    FaultyBank bank_;
    std::unique_ptr<GrpcNode> client_;
};
INSTANTIATE_TEST_SUITE_P(Ipc, FailedGrpcCalls, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

TEST_P(FailedGrpcCalls, AnErrorDoomsOnlyAfterAWrite) {
    bank_.status = {grpc::StatusCode::NOT_FOUND, "no such account"};
    for (const int amount : {0, 1}) {
        Transaction transaction = client_->node().begin();
        grpc::ClientContext context;
        EXPECT_EQ(add_in(transaction, amount, context), grpc::StatusCode::NOT_FOUND);
        EXPECT_EQ(transaction.commit().has_value(), amount == 0);
    }
}

// gRPC's clients take 4 MiB by default.
TEST_P(FailedGrpcCalls, AReplyThatTheClientRefusesDooms) {
    bank_.reply_bytes = 5 << 20;
    Transaction transaction = client_->node().begin();
    grpc::ClientContext context;
    EXPECT_EQ(add_in(transaction, 1, context), grpc::StatusCode::RESOURCE_EXHAUSTED);
    EXPECT_EQ(code_of(transaction.commit()), Errc::aborted);
}

TEST_P(FailedGrpcCalls, ACancellationDooms) {
    bank_.is_stalled = true;
    Transaction transaction = client_->node().begin();
    grpc::ClientContext context;
    auto code = std::async(std::launch::async, [&] { return add_in(transaction, 1, context); });
    EXPECT_TRUE(soon([this] { return bank_.has_begun.load(); }));
    context.TryCancel();
    EXPECT_EQ(code.get(), grpc::StatusCode::CANCELLED);
    bank_.is_stalled = false;
    bank_.is_stalled.notify_all();
    EXPECT_EQ(code_of(transaction.commit()), Errc::aborted);
}

}  // namespace
}  // namespace cinnabar::ipc_test
