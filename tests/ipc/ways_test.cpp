// A coordinator reaches nodes that it was never told of, and nobody waits for who cannot be
// reached.
#include <optional>

#include "branches.hpp"

namespace cinnabar::ipc_test {
namespace {

// 1 knows 2, which knows 3, which knows 4.
class Ways : public IpcTest {
  protected:
    void SetUp() override {
        IpcTest::SetUp();
        for (const uint64_t id : {4, 3, 2, 1}) start(id);
    }
    void start(uint64_t id) {
        const auto next = id < 4 ? std::vector<NodeId>{{id + 1}} : std::vector<NodeId>{};
        expect_peers(*chain_[id].emplace(town_, NodeId{id}, next).node, next);
    }
    Node& node(uint64_t id) { return chain_[id]->node->node(); }
    Transaction call_all() {
        Transaction change = node(1).begin(std::chrono::hours(1));
        const Attachment attached(change.tid());
        EXPECT_TRUE(add(*chain_[1]->node, at(2), 1, {3, 4}).ok());
        return change;
    }

    std::optional<Branch> chain_[5];
};
INSTANTIATE_TEST_SUITE_P(Ipc, Ways, testing::Values(log_test::kCacheLine), log_test::medium_name);

// T25: the first one called cannot coordinate, and knows nothing of the one that does.
TEST_P(Ways, WhoWasCalledBeforeTheCoordinatorIsToldByIt) {
    chain_[4].emplace(town_, NodeId{4}, std::vector<NodeId>{},
                      GrpcOptions{.can_coordinate = false});
    const auto from = client({{4}, {1}});
    EXPECT_EQ(code_of(from->begin_at(at(4))), Errc::invalid_argument);
    for (const bool names_one : {false, true}) {
        Transaction change = from->node().begin();
        const Attachment attached(change.tid());
        ASSERT_TRUE(add(*from, at(4), 5).ok());
        ASSERT_TRUE(!names_one || add(*from, at(1), 5).ok());
        EXPECT_EQ(change.commit().has_value(), names_one);
        EXPECT_EQ(change.end().cause.reason, names_one ? Reason::none : Reason::no_coordinator);
    }
    EXPECT_EQ(chain_[4]->balance_after(0), 5);
}

TEST_P(Ways, ACoordinatorThatClosesHasToldAll) {
    for (int round = 1; round <= 10; ++round) {
        must(call_all().commit());
        chain_[1].reset();
        for (const uint64_t id : {2, 3, 4}) ASSERT_TRUE(is_soon_idle(node(id))) << round;
        start(1);
        ASSERT_TRUE(soon([&] { return node(1).counters().peers == 3; }));
    }
}

}  // namespace
}  // namespace cinnabar::ipc_test
