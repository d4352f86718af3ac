// The waiters for a lock do not keep its holder from going on.
#include "linked.hpp"

namespace cinnabar::ipc_test {
namespace {

class Waiters : public Rpc {
  protected:
    static constexpr size_t kHandlersMax = 768;

    void SetUp() override {
        Rpc::SetUp();
        server_ = start({});
        must(server_->rpc->handle("lock", [this](const RpcRequest& in) {
            return server_->store.lock(in.tid, in.payload, LockMode::shared).map([] {
                return std::string();
            });
        }));
        for (int count = 0; count < 6; ++count) clients_.push_back(start({server_.get()}));
    }
    void TearDown() override {
        calls_.clear();
        transactions_.clear();
        clients_.clear();
        server_.reset();
        Rpc::TearDown();
    }
    // The first client has no waiters, so its window stays free.
    RpcNode& node_of(size_t waiter) { return *clients_[1 + waiter % (clients_.size() - 1)]->rpc; }
    void begin_waiters(size_t count) {
        while (transactions_.size() < count)
            transactions_.push_back(node_of(transactions_.size()).node().begin(kLong));
    }
    RpcCall start_call(size_t waiter, const char* name, const char* payload) {
        const Attachment attached(transactions_[waiter].tid());
        return must(node_of(waiter).start_call(server_->address, name, payload));
    }
    uint64_t waiting() { return server_->rpc->node().counters().lock_requests_waiting; }
    Reply put(const Transaction& holder) {
        const Attachment attached(holder.tid());
        return clients_[0]->rpc->call(server_->address, "put", "value");
    }

    std::unique_ptr<Member> server_;
    std::vector<std::unique_ptr<Member>> clients_;
    std::vector<Transaction> transactions_;
    std::vector<RpcCall> calls_;
};
INSTANTIATE_TEST_SUITE_P(Ipc, Waiters, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

TEST_P(Waiters, LeaveAHandlerForTheHolder) {
    Transaction holder = clients_[0]->rpc->node().begin(kLong);
    must(put(holder));
    begin_waiters(kHandlersMax + 1);
    while (calls_.size() < kHandlersMax) calls_.push_back(start_call(calls_.size(), "put", ""));
    ASSERT_TRUE(soon([&] { return waiting() == kHandlersMax; }));
    EXPECT_EQ(code_of(start_call(kHandlersMax, "put", "").wait()), Errc::over_limit);
    must(put(holder));
    EXPECT_EQ(waiting(), kHandlersMax);
    must(holder.commit());
}

// Each of them is waited for too, so none is refused for the limit of handlers.
TEST_P(Waiters, GiveUpAThreadIfTheyHaveTakenAll) {
    constexpr size_t kWaiters = 1030;
    Transaction holder = clients_[0]->rpc->node().begin(kLong);
    must(put(holder));
    begin_waiters(kWaiters);
    for (size_t waiter = 0; waiter < kWaiters; ++waiter)
        must(start_call(waiter, "lock", "shared").wait());
    const Transaction writer = server_->rpc->node().begin(kLong);
    must(
        server_->store.lock_async(writer.tid(), "shared", LockMode::exclusive, [](const auto&) {}));
    while (calls_.size() < kWaiters) calls_.push_back(start_call(calls_.size(), "put", ""));
    const auto has_ended = [](RpcCall& call) { return call.wait_for({}); };
    ASSERT_TRUE(
        soon([&] { return waiting() + std::ranges::count_if(calls_, has_ended) > kWaiters; }));
    must(put(holder));
    EXPECT_GT(server_->rpc->node().counters().deadlocks.at("wait_die"), 0U);
    must(holder.commit());
}

}  // namespace
}  // namespace cinnabar::ipc_test
