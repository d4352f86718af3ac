// Work that arrives together shares its force.
#include "ipc/link/dispatcher.hpp"
#include "ipc/session/action_runner.hpp"
#include "linked.hpp"

namespace cinnabar::ipc_test {
namespace {

class OnADisk : public Rpc {};
INSTANTIATE_TEST_SUITE_P(Ipc, OnADisk, testing::Values(log_test::kPage), log_test::medium_name);

TEST_P(OnADisk, NoHandlerWaitsForTheForceOfItsVote) {
    constexpr uint64_t kCalls = 20;
    const auto server = start({});
    node::Manager& manager = node::Manager::behind(server->rpc->node());
    if (!manager.node_log().is_on_disk()) GTEST_SKIP() << "the folder is on no disk";
    const NodeLife caller{{9}, 1};
    std::vector<node::Actions> votes;
    for (uint64_t call = 1; call <= kCalls; ++call) {
        const commit::CallTag tag{{caller, call}, caller, manager.life(), 1, caller};
        must(manager.remote().admit({tag, kLong}));
        must(server->store.put(tag.tid, std::to_string(call), "value"));
        votes.push_back(manager.remote().end_call(tag, EarlyVote::always));
    }
    const Stream& log = manager.node_log().pool().stream();
    const uint64_t before = log.counters().fences;
    for (node::Actions& vote : votes) EXPECT_FALSE(manager.driver().run_rounds(vote, true));
    EXPECT_EQ(log.counters().fences, before);
    {
        std::optional<ipc::ActionRunner> runner;
        ipc::Dispatcher dispatcher;
        must(dispatcher.start());
        runner.emplace(manager, dispatcher);
        for (node::Actions& vote : votes) runner->post(std::move(vote));
    }
    EXPECT_EQ(log.counters().fences, before + 1);
    EXPECT_EQ(log.durable(), log.appended());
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

}  // namespace
}  // namespace cinnabar::ipc_test
