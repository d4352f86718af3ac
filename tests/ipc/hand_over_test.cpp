// Transfer of ownership between nodes: the new owner ends the transaction, and the exit of the
// former one does not.
#include <atomic>
#include <deque>

#include "branches.hpp"

namespace cinnabar::ipc_test {
namespace {

// Node 1 coordinates, node 2 has accounts, and node 3 takes transactions over.
class HandOver : public IpcTest {
  protected:
    void SetUp() override {
        IpcTest::SetUp();
        one_.emplace(town_, NodeId{1}, std::vector<NodeId>{}, taking());
        two_.emplace(town_, NodeId{2}, std::vector<NodeId>{},
                     GrpcOptions{.early_vote = EarlyVote::off});
        three_.emplace(town_, NodeId{3}, std::vector<NodeId>{{1}, {2}}, taking());
        expect_peers(*three_->node, {{1}, {2}});
    }
    void TearDown() override {
        taken_.clear();
        three_.reset(), two_.reset(), one_.reset();
        IpcTest::TearDown();
    }

    GrpcOptions taking() {
        return {.on_handed_over = [this](Transaction transaction) {
            const std::lock_guard lock(mutex_);
            taken_.push_back(std::move(transaction));
        }};
    }
    Transaction take() {
        const bool has_come = soon([&] {
            const std::lock_guard lock(mutex_);
            return !taken_.empty();
        });
        if (!has_come) throw std::runtime_error("no transaction was handed over");
        const std::lock_guard lock(mutex_);
        Transaction transaction = std::move(taken_.front());
        taken_.pop_front();
        return transaction;
    }
    void add_at_two(const GrpcNode& from, const Transaction& transaction, int32_t by) {
        const Attachment attached(transaction.tid());
        const grpc::Status status = add(from, at(2), by);
        EXPECT_TRUE(status.ok()) << status.error_message();
    }
    // Node 2 has not voted, and has not met the coordinator, when its caller hands over.
    Tid hand_over_and_exit() {
        auto first = client({{1}, {2}, {3}});
        Tid tid;
        {
            Transaction begun = must(first->begin_at(at(1)));
            tid = begun.tid();
            add_at_two(*first, begun, 5);
            must(first->hand_over(begun, at(3)));
            EXPECT_TRUE(log_test::contains(begun.commit().error().message, "handed over"));
            EXPECT_EQ(code_of(first->hand_over(begun, at(3))), Errc::ended);
        }
        first.reset();
        for (Branch* node : {&*one_, &*two_, &*three_})
            EXPECT_TRUE(node->has_noticed("lost node " + text_of(tid.birth)));
        return tid;
    }

    std::optional<Branch> one_, two_, three_;
    std::deque<Transaction> taken_;
};
INSTANTIATE_TEST_SUITE_P(Ipc, HandOver, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

TEST_P(HandOver, TheNewOwnerCommitsAfterTheFormerOneHasExited) {
    const Tid tid = hand_over_and_exit();
    Transaction taken = take();
    EXPECT_EQ(taken.tid(), tid);
    add_at_two(*three_->node, taken, 2);
    must(three_->accounts.add(tid, 1, -7));
    must(taken.commit());
    EXPECT_EQ(two_->balance_after(0), 7);
    EXPECT_EQ(three_->balance(), -7);
    EXPECT_TRUE(is_soon_idle(one_->node->node()));
}

TEST_P(HandOver, TheFormerOwnersCalleesAbortWhenTheCoordinatorIsLost) {
    hand_over_and_exit();
    one_.reset();
    EXPECT_TRUE(is_soon_idle(two_->node->node()));
    EXPECT_EQ(two_->accounts.told, std::vector{Ending::aborted});
}

TEST_P(HandOver, TheNewOwnersAbortUndoesTheFormerOwnersWork) {
    const auto first = client({{1}, {2}, {3}});
    Transaction begun = must(first->begin_at(at(1)));
    add_at_two(*first, begun, 5);
    must(first->hand_over(begun, at(3)));
    take().abort();
    EXPECT_TRUE(is_soon_idle(two_->node->node()) && is_soon_idle(first->node()));
    EXPECT_EQ(two_->accounts.told, std::vector{Ending::aborted});
}

// No call has drawn the transaction's secret yet, and the new owner calls the former one.
TEST_P(HandOver, ACoordinatorHandsOverBeforeItsFirstCall) {
    GrpcOptions options = taking();
    Branch four(town_, {4}, {{3}}, options);
    three_.reset();
    three_.emplace(town_, NodeId{3}, std::vector<NodeId>{{4}}, options);
    expect_peers(*three_->node, {{4}});
    Transaction begun = three_->node->node().begin();
    must(three_->accounts.add(begun.tid(), 1, 5));
    must(three_->node->hand_over(begun, at(4)));
    Transaction taken = take();
    expect_peers(*four.node, {{3}});
    {
        const Attachment attached(taken.tid());
        EXPECT_TRUE(add(*four.node, at(3), 2).ok());
    }
    must(taken.commit());
    EXPECT_EQ(three_->balance_after(0), 7);
}

TEST_P(HandOver, AClosingNodeLetsItsCallbackFinish) {
    std::atomic<bool> has_begun = false, has_committed = false;
    const auto commit_slowly = [&](Transaction transaction) {
        has_begun = true;
        std::this_thread::sleep_for(milliseconds(100));
        has_committed = transaction.commit().has_value();
    };
    std::optional<Branch> four(std::in_place, town_, NodeId{4}, std::vector<NodeId>{},
                               GrpcOptions{.on_handed_over = commit_slowly});
    const auto first = client({{1}, {2}, {4}});
    Transaction begun = must(first->begin_at(at(1)));
    add_at_two(*first, begun, 5);
    must(first->hand_over(begun, at(4)));
    EXPECT_TRUE(soon([&] { return has_begun.load(); }));
    four.reset();
    EXPECT_TRUE(has_committed);
    EXPECT_EQ(two_->balance_after(0), 5);
}

TEST_P(HandOver, ARefusedHandOverLeavesTheTransactionWithItsOwner) {
    GrpcNode& owner = *three_->node;
    Transaction begun = owner.node().begin();
    add_at_two(owner, begun, 5);
    EXPECT_TRUE(log_test::contains(owner.hand_over(begun, at(2)).error().message,
                                   "set GrpcOptions::on_handed_over"));
    EXPECT_EQ(code_of(owner.hand_over(begun, at(4))), Errc::invalid_argument);
    EXPECT_EQ(code_of(one_->node->hand_over(begun, at(3))), Errc::invalid_argument);
    {
        const Work work = three_->accounts.work(begun.tid());
        EXPECT_EQ(code_of(owner.hand_over(begun, at(1))), Errc::working);
    }
    must(one_->node->node().drain(milliseconds(5000)));
    EXPECT_TRUE(soon([&] { return owner.channel_to_one_of({at(1)}) == nullptr; }));
    EXPECT_TRUE(log_test::contains(owner.hand_over(begun, at(1)).error().message, "draining"));
    one_.reset();
    EXPECT_TRUE(three_->has_noticed("lost node 1"));
    EXPECT_EQ(code_of(owner.hand_over(begun, at(1))), Errc::unavailable);
    must(begun.commit());
    EXPECT_EQ(two_->balance_after(0), 5);

    const auto first = client({{3}});
    Transaction uncoordinated = first->node().begin();
    EXPECT_TRUE(log_test::contains(first->hand_over(uncoordinated, at(3)).error().message,
                                   "no coordinator"));
}

}  // namespace
}  // namespace cinnabar::ipc_test
