// Two nodes that were given the same id are told so.
#include "branches.hpp"

namespace cinnabar::ipc_test {
namespace {

class DuplicateId : public IpcTest {
  protected:
    // Opens a second node 1, on the pool and at the address of node 3.
    std::unique_ptr<GrpcNode> open_second(const std::vector<NodeId>& peers) {
        auto node = must(GrpcNode::open(town_.pool({3}), {}, town_.peers(peers)));
        grpc::ServerBuilder builder;
        must(serve(*node, builder, at(3)));
        return node;
    }

    static bool is_told(const GrpcNode& node, const std::string& address) {
        return soon([&] {
            const auto there = node.wait_for(address, milliseconds(0));
            return !there && there.error().message.find(kSentence) != std::string::npos;
        });
    }

    static constexpr const char* kSentence = "two nodes have the same id 1: ";
};
INSTANTIATE_TEST_SUITE_P(Ipc, DuplicateId, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

TEST_P(DuplicateId, OneCallsTheOther) {
    const Branch first(town_, {1}, {});
    const auto second = open_second({{1}});
    EXPECT_TRUE(is_told(*second, at(1)));
    const Transaction transaction = second->node().begin();
    const Attachment attached(transaction.tid());
    EXPECT_NE(add(*second, at(1), 1).error_message().find(kSentence), std::string::npos);
    EXPECT_GT(first.node->node().counters().refused.at("identity"), 0U);
}

TEST_P(DuplicateId, AThirdCallsBoth) {
    const Branch first(town_, {1}, {});
    const Branch client(town_, {2}, {{1}, {3}});
    must(client.node->wait_for(at(1), milliseconds(20'000)));
    const auto second = open_second({});
    EXPECT_TRUE(is_told(*client.node, at(3)));
}

}  // namespace
}  // namespace cinnabar::ipc_test
