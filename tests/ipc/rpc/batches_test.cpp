// Work that arrives together shares its force.
#include "linked.hpp"

#include "../../log/msync.hpp"
#include "node/manager.hpp"

namespace cinnabar::ipc_test {
namespace {

class OnADisk : public Rpc {};
INSTANTIATE_TEST_SUITE_P(Ipc, OnADisk, testing::Values(log_test::kPage), log_test::medium_name);

TEST_P(OnADisk, AVoteRidesOnTheReplyOnlyIfTheProgramHasAskedForIt) {
    const auto server = start({}), eager = start({}, {.early_votes = {{"put", EarlyVote::leaf}}});
    const auto client = start({server.get(), eager.get()});
    if (!node::Manager::behind(server->rpc->node()).node_log().is_on_disk())
        GTEST_SKIP() << "the folder is on no disk";
    const auto prepare_requests = [&](const Member& callee, int calls) {
        const auto sent = [&] {
            return client->rpc->node().counters().messages_sent.at("prepare");
        };
        const uint64_t before = sent();
        Transaction transaction = client->rpc->node().begin(kLong);
        const Attachment attached(transaction.tid());
        while (calls-- > 0) must(client->rpc->call(callee.address, "put", "value"));
        must(transaction.commit());
        return sent() - before;
    };
    for (int count = 0; count < 100; ++count) ASSERT_EQ(prepare_requests(*server, 1), 1U) << count;
    EXPECT_EQ(prepare_requests(*eager, 1), 0U);
    EXPECT_EQ(prepare_requests(*eager, 2), 0U);
}

TEST_P(OnADisk, ConcurrentTransfersAllCommit) {
    constexpr int kClients = 40, kTransfers = 5;
    const auto server = start({}), client = start({server.get()});
    must(server->rpc->handle("mark", [&](const RpcRequest& in) {
        return server->store.put(in.tid, std::string(in.payload), "x").map([] {
            return std::string();
        });
    }));
    std::atomic<int> next_key = 0;
    const auto transfer = [&] {
        for (int count = 0; count < kTransfers; ++count) {
            Transaction transaction = client->rpc->node().begin(kLong);
            const Attachment attached(transaction.tid());
            must(client->rpc->call(server->address, "mark", std::to_string(next_key++)));
            must(transaction.commit());
        }
    };
    std::vector<std::jthread> clients;
    while (clients.size() < kClients) clients.emplace_back(transfer);
    clients.clear();
    const Transaction reading = server->rpc->node().begin(kLong);
    for (int key = 0; key < next_key; ++key)
        EXPECT_EQ(must(server->store.get(reading.tid(), std::to_string(key))), "x");
}

// After quick syncs, the thread that reads the connections is the one that syncs.
TEST_P(OnADisk, CallsThatNeedNoForceAreAnsweredWhileASyncStalls) {
    static std::atomic<bool> should_stall = false, is_stalled = false;
    log_test::before_msync = [] {
        if (!should_stall.exchange(false)) return;
        is_stalled = true;
        is_stalled.notify_all();
        is_stalled.wait(true);
    };
    const auto server = start({}), client = start({server.get()});
    if (!node::Manager::behind(server->rpc->node()).node_log().is_on_disk())
        GTEST_SKIP() << "the folder is on no disk";
    must(server->rpc->handle_async("commit", [&](const RpcResponder& call) {
        Transaction transaction = server->rpc->node().begin(kLong);
        must(server->store.put(transaction.tid(), "key", "value"));
        must(transaction.commit_async([call](const Result<void>& done) {
            must(call.respond(done.map([] { return std::string(); })));
        }));
    }));
    for (int round = 0; round < 5; ++round) {
        for (int count = 0; count < 40; ++count)
            must(client->rpc->call(server->address, "commit", ""));
        should_stall = true;
        RpcCall commit = must(client->rpc->start_call(server->address, "commit", ""));
        is_stalled.wait(false);
        EXPECT_EQ(client->rpc->call(server->address, "echo", "now").value_or("no answer"), "now");
        is_stalled = false;
        is_stalled.notify_all();
        must(commit.wait());
    }
}

}  // namespace
}  // namespace cinnabar::ipc_test
