// Commits whose owner does not wait.
#include <atomic>
#include <future>
#include <latch>

#include "fixture.hpp"
#include "log/msync.hpp"

namespace cinnabar::node_test {
namespace {

// It votes when the test says so.
class SlowVoter final : public Service {
  public:
    SlowVoter() : Service("slow", ServiceClass::two_phase, Keeps::nothing) {}
    void join(const Tid& tid) { const Work work = must(enter(tid)); }
    std::promise<Question> asked;

  private:
    std::optional<Vote> vote(const Question& question) override {
        asked.set_value(question);
        return std::nullopt;
    }
    void end(const Tid&, Ending) override {}
};

class CommitAsync : public NodeTest {
  protected:
    void TearDown() override {
        log_test::before_msync = nullptr;
        log_test::disk_fails = false;
        NodeTest::TearDown();
    }

    std::function<void(Result<void>)> count() {
        return [this](const Result<void>& done) {
            ++(done ? committed_ : done.error().code == Errc::aborted ? aborted_ : undecided_);
        };
    }
    Tid deposit(Node& node, std::optional<milliseconds> deadline = {}) {
        Transaction transaction = node.begin(deadline);
        must(left_.add(transaction.tid(), 0, 1));
        must(transaction.commit_async(count()));
        return transaction.tid();
    }

    // Commits a deposit, and returns while its sync waits for `go_on_`.
    Tid deposit_and_hold_sync(Node& node, std::optional<milliseconds> deadline = {}) {
        Transaction first = node.begin();  // It takes the first segment.
        must(right_.add(first.tid(), 0, 1));
        must(first.commit());
        log_test::before_msync = [this] {
            if (syncs_++ != 0) return;
            is_held_.count_down();
            go_on_.wait();
        };
        const Tid tid = deposit(node, deadline);
        is_held_.wait();
        return tid;
    }

    int64_t recovered_balance() {
        Accounts left("left"), right("right");
        const auto node = open_node({&left, &right}, path_);
        return left.balance(0);
    }

    std::atomic<int> committed_ = 0, aborted_ = 0, undecided_ = 0, syncs_ = 0;
    std::latch is_held_{1}, go_on_{1};
};
class CommitAsyncOnDisk : public CommitAsync {};
INSTANTIATE_TEST_SUITE_P(Node, CommitAsync, kBoth, log_test::medium_name);
INSTANTIATE_TEST_SUITE_P(Node, CommitAsyncOnDisk, ::testing::Values(log_test::kPage),
                         log_test::medium_name);

TEST_P(CommitAsync, TheCloseOfTheNodeCompletesEachCommitOnce) {
    auto node = open_node();
    for (int i = 0; i < 2000; ++i) deposit(*node);
    if (node->log()->medium().domain != Domain::page) {
        EXPECT_EQ(committed_, 2000);
    }
    node.reset();
    EXPECT_EQ(committed_, 2000);
    EXPECT_EQ(left_.balance(0), 2000);
    EXPECT_EQ(recovered_balance(), 2000);
}

TEST_P(CommitAsync, ARefusedCallLeavesTheTransactionUsable) {
    const auto node = open_node();
    Transaction transaction = node->begin();
    EXPECT_EQ(code_of(transaction.commit_async(nullptr)), Errc::invalid_argument);
    {
        const Work open = left_.work(transaction.tid());
        EXPECT_EQ(code_of(transaction.commit_async(count())), Errc::working);
    }
    must(transaction.commit());
    must(transaction.commit_async(count()));
    EXPECT_EQ(committed_, 1);
}

TEST_P(CommitAsync, AVoteToAbortIsReported) {
    const auto node = open_node();
    left_.answer = Vote::abort;
    deposit(*node);
    EXPECT_TRUE(soon([&] { return aborted_ == 1; }));
    EXPECT_EQ(left_.balance(0), 0);
}

TEST_P(CommitAsync, ALateVoteCompletesItAndAMissingOneLeavesItUndecided) {
    for (const bool votes : {true, false}) {
        SlowVoter slow;
        auto node = open_node({&slow}, make_pool(votes ? 1 : 2));
        {
            Transaction transaction = node->begin();
            slow.join(transaction.tid());
            must(transaction.commit_async(count()));
        }
        const Question question = slow.asked.get_future().get();
        if (votes) question.answer(Vote::volatile_state);
        node.reset();
        EXPECT_EQ(committed_, 1);
        EXPECT_EQ(undecided_, votes ? 0 : 1);
    }
}

TEST_P(CommitAsyncOnDisk, NobodyLearnsOfACommitBeforeItsSharedSync) {
    const auto node = open_node();
    const Tid first = deposit_and_hold_sync(*node);
    for (int i = 0; i < 63; ++i) deposit(*node);
    EXPECT_EQ(must(node->outcome(first)), Outcome::undecided);  // This also promotes it.
    EXPECT_EQ(committed_, 0);
    EXPECT_EQ(left_.balance(0), 0);
    go_on_.count_down();
    EXPECT_TRUE(soon([&] { return committed_ == 64; }));
    EXPECT_EQ(left_.balance(0), 64);
    EXPECT_EQ(syncs_, 2);
    EXPECT_EQ(must(node->outcome(first)), Outcome::committed);
}

TEST_P(CommitAsyncOnDisk, AFailedSyncLeavesEachCommitUndecided) {
    auto node = open_node();
    deposit_and_hold_sync(*node);
    for (int i = 0; i < 9; ++i) deposit(*node);
    log_test::disk_fails = true;
    go_on_.count_down();
    EXPECT_TRUE(soon([&] { return undecided_ == 10; }));
    log_test::disk_fails = false;  // libpmemobj syncs when it closes.
    node.reset();
    EXPECT_EQ(undecided_, 10);
    EXPECT_EQ(committed_ + aborted_, 0);
    EXPECT_EQ(left_.balance(0), 0);
}

TEST_P(CommitAsyncOnDisk, ACompletionThatWaitsForACommitHoldsUpNoOther) {
    SlowVoter slow;
    const auto node = open_node({&left_, &right_, &slow}, path_);
    deposit_and_hold_sync(*node);
    Transaction outer = node->begin();
    must(left_.add(outer.tid(), 0, 1));
    must(outer.commit_async([&](const Result<void>&) {
        Transaction inner = node->begin();
        slow.join(inner.tid());
        count()(inner.commit());
    }));
    deposit(*node);
    go_on_.count_down();
    EXPECT_TRUE(soon([&] { return committed_ == 2; }));
    slow.asked.get_future().get().answer(Vote::volatile_state);
    EXPECT_TRUE(soon([&] { return committed_ == 3; }));
}

TEST_P(CommitAsyncOnDisk, AProducerThatOutrunsTheDiskMeetsTheLimit) {
    const auto path = folder_ / "large";
    must(Log::create(path, {.pool_bytes = 96 << 20, .segment_bytes = 8 << 20}));
    auto node = open_node({&left_, &right_}, path);
    deposit_and_hold_sync(*node);
    for (size_t i = 1; i < kCommitsInFlightMax; ++i) deposit(*node);
    {
        Transaction last = node->begin();
        EXPECT_EQ(code_of(last.commit_async(count())), Errc::over_limit);
        go_on_.count_down();
        EXPECT_TRUE(soon([&] { return committed_ > 0; }));
        must(last.commit_async(count()));
    }
    node.reset();
    EXPECT_EQ(committed_, kCommitsInFlightMax + 1);
}

}  // namespace
}  // namespace cinnabar::node_test
