// Sessions: who finds whom, also where all begin at once, or one is restarted.
#include <memory>
#include <thread>
#include <vector>

#include "branches.hpp"

namespace cinnabar::ipc_test {
namespace {

class Peers : public IpcTest {};
INSTANTIATE_TEST_SUITE_P(Ipc, Peers, testing::Values(log_test::kCacheLine), log_test::medium_name);

// Each opens a session with each other one, at the same time, and then they work for each other.
TEST_P(Peers, AllFindEachOtherAtOnce) {
    const std::vector<NodeId> all = {{1}, {2}, {3}, {4}};
    for (int round = 0; round < 10; ++round) {
        std::vector<std::unique_ptr<Branch>> branches(all.size());
        {
            std::vector<std::jthread> starting;
            for (size_t i = 0; i < all.size(); ++i)
                starting.emplace_back([&, i] {
                    std::vector<NodeId> others = all;
                    std::erase(others, all[i]);
                    branches[i] = std::make_unique<Branch>(town_, all[i], others);
                });
        }
        for (size_t i = 0; i < all.size(); ++i)
            for (const NodeId other : all) {
                if (other == all[i]) continue;
                EXPECT_TRUE(branches[i]->node->wait_for(town_.address(other), milliseconds(5000)))
                    << "round " << round << ": " << i + 1 << " waits for " << text_of(other);
            }
        for (const auto& branch : branches) {
            Transaction change = branch->node->node().begin();
            const Attachment attached(change.tid());
            for (const NodeId other : all) {
                if (other == branch->node->node().life().node) continue;
                EXPECT_TRUE(add(*branch->node, town_.address(other), 1).ok());
            }
            EXPECT_TRUE(change.commit()) << "round " << round;
        }
    }
}

TEST_P(Peers, AnAddressInUseIsSaid) {
    const auto first = must(GrpcNode::open_without_log({}, {.plain_text = true}));
    const auto second = must(GrpcNode::open_without_log({}, {.plain_text = true}));
    grpc::ServerBuilder one;
    const int port = must(first->serve(one, "127.0.0.1:0"));
    for (const std::string& address :
         {"127.0.0.1:" + std::to_string(port), std::string("unix:/no/such/folder/socket")}) {
        grpc::ServerBuilder builder;
        const auto served = second->serve(builder, address);
        ASSERT_EQ(node_test::code_of(served), Errc::io) << address;
        EXPECT_TRUE(log_test::contains(served.error().message, address)) << served.error().message;
    }
}

TEST_P(Peers, WhoIsNotThereIsNamed) {
    const auto node = must(GrpcNode::open_without_log({}, town_.peers({{2}})));
    const auto there = node->wait_for(at(2), milliseconds(200));
    ASSERT_EQ(node_test::code_of(there), Errc::timed_out);
    EXPECT_TRUE(log_test::contains(there.error().message, at(2) + "': failed to connect"))
        << there.error().message;
    EXPECT_EQ(node_test::code_of(node->wait_for(at(3), {})), Errc::invalid_argument);
    EXPECT_EQ(node->channel(at(3)), nullptr);
}

}  // namespace
}  // namespace cinnabar::ipc_test
