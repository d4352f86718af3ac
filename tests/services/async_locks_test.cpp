// Locks and writes that wait without a thread.
#include <latch>

#include "services/outcomes.hpp"

namespace cinnabar::services_test {
namespace {

class AsyncLocks : public node_test::NodeTest {
  protected:
    void SetUp() override {
        NodeTest::SetUp();
        must(Log::create(folder_ / "async", {.pool_bytes = 8 << 20, .segment_bytes = 64 << 10}));
        NodeOptions options{.services = {&store_}};
        options.log.emulate = GetParam().emulate;
        node_ = must(Node::open(folder_ / "async", options));
    }
    void TearDown() override {
        node_.reset();
        NodeTest::TearDown();
    }
    PendingWait lock(const Transaction& transaction, const KeyRange& keys,
                     LockMode mode = LockMode::exclusive) {
        return must(store_.lock_async(transaction.tid(), keys, mode, results_.add()));
    }
    PendingWait write(const Transaction& transaction, const std::string& key,
                      const std::string& value) {
        return must(store_.write_async(transaction.tid(), key, {key, value}, results_.add()));
    }

    Outcomes<void> results_;
    Store store_{"store"};
    std::unique_ptr<Node> node_;
};
INSTANTIATE_TEST_SUITE_P(Services, AsyncLocks, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

TEST_P(AsyncLocks, ThousandsWaitWithoutThreadsAndAreGrantedInOrder) {
    constexpr size_t kWaiters = 10'000;
    std::vector<Transaction> all;
    const size_t threads = threads_of_process();
    for (size_t count = 0; count < kWaiters; ++count)
        write(all.emplace_back(node_->begin(std::chrono::hours(1))), "key", std::to_string(count));
    EXPECT_EQ(results_.reported(), 1U);
    EXPECT_EQ(threads_of_process(), threads);
    for (size_t count = 0; count < 20; ++count) {
        must(results_.at(count));
        EXPECT_EQ(results_.reported(), count + 1);
        must(all[count].commit());
        EXPECT_EQ(store_.data["key"], std::to_string(count));
    }
    const Tid holder = all[20].tid();
    while (!all.empty()) all.pop_back();
    results_.await_all();
    EXPECT_EQ(code_of(results_.at(kWaiters - 1)), Errc::aborted);
    EXPECT_TRUE(contains(results_.at(kWaiters - 1).error().message, text_of(holder)));
}

TEST_P(AsyncLocks, AWriteThatNeedNotWaitTakesEffectAtOnceBesideARange) {
    const Transaction scan = node_->begin(), writer = node_->begin();
    lock(scan, KeyRange::with_prefix("other"), LockMode::shared);
    for (size_t count = 2; count < 100; ++count) {
        write(writer, "key", std::to_string(count));
        ASSERT_EQ(results_.reported(), count);
        ASSERT_EQ(must(store_.get(writer.tid(), "key")), std::to_string(count));
    }
}

TEST_P(AsyncLocks, AReadThatWouldMissAWaitingWriteAborts) {
    const Transaction reader = node_->begin(), writer = node_->begin();
    lock(reader, "key", LockMode::shared);
    lock(writer, "key", LockMode::shared);
    write(writer, "key", "cancelled").cancel();
    must(store_.get(writer.tid(), "key"));
    write(writer, "key", "new");
    must(store_.get(writer.tid(), "other"));
    EXPECT_EQ(code_of(store_.get(writer.tid(), "key")), Errc::aborted);
}

TEST_P(AsyncLocks, AChainOfCompletionsDoesNotGrowTheStack) {
    using Done = std::function<void(Result<void>)>;
    const Transaction open = node_->begin();
    const std::vector<std::function<void(const Done&)>> steps = {
        [&](const Done& done) {
            must(store_.write_async(open.tid(), "a", {"a", "1"}, done));
        },
        [&](const Done& done) { must(store_.lock_async(open.tid(), "a", LockMode::shared, done)); },
        [&](const Done& done) { must(node_->begin().commit_async(done)); }};
    static thread_local int depth = 0;
    std::atomic<int> count = 0, running = 0, too_deep = 0;
    for (const auto& step : steps) {
        count = 0;
        const Done next = [&](const Result<void>& result) {
            ++running;
            EXPECT_TRUE(result);
            if (++depth > 10) ++too_deep;
            if (++count < 200) step(next);
            --depth;
            --running;
        };
        step(next);
        ASSERT_TRUE(node_test::soon([&] { return count == 200 && running == 0; }));
    }
    EXPECT_EQ(too_deep, 0);
}

TEST_P(AsyncLocks, ACommitDoesNotOvertakeAWaitingWrite) {
    const Transaction holder = node_->begin();
    must(store_.put(holder.tid(), "credit", "0"));
    Transaction transfer = node_->begin();
    write(transfer, "debit", "1");
    write(transfer, "credit", "1");
    EXPECT_EQ(code_of(transfer.commit()), Errc::aborted);
    EXPECT_TRUE(store_.data.empty());
}

TEST_P(AsyncLocks, ACommitDoesNotOvertakeTheLockOfAReadBeforeAWrite) {
    const Transaction holder = node_->begin();
    must(store_.put(holder.tid(), "credit", "0"));
    Transaction transfer = node_->begin(), other = node_->begin();
    write(transfer, "debit", "1");
    lock(transfer, "credit", LockMode::exclusive);
    EXPECT_EQ(code_of(transfer.commit()), Errc::aborted);
    EXPECT_TRUE(store_.data.empty());
    lock(other, "credit", LockMode::exclusive).cancel();
    must(other.commit());
}

TEST_P(AsyncLocks, ATransactionCommitsAtOnceAfterItHasCancelledAWrite) {
    const Transaction holder = node_->begin();
    must(store_.put(holder.tid(), "key", "0"));
    for (int round = 0; round < 50; ++round) {
        Transaction writer = node_->begin();
        write(writer, "key", "1").cancel();
        must(writer.commit());
    }
}

// A reader gets the lock at once until the writer is queued before it.
TEST_P(AsyncLocks, ACommitDoesNotOvertakeAWriteThatBlocksAnotherThread) {
    const Transaction holder = node_->begin();
    must(store_.lock(holder.tid(), "credit", LockMode::shared));
    Transaction transfer = node_->begin();
    must(store_.put(transfer.tid(), "debit", "1"));
    const std::jthread writer([&] { EXPECT_FALSE(store_.put(transfer.tid(), "credit", "1")); });
    EXPECT_TRUE(node_test::soon([&] {
        const Transaction reader = node_->begin();
        const size_t before = results_.reported();
        lock(reader, "credit", LockMode::shared);
        return results_.reported() == before;
    }));
    EXPECT_TRUE(node_test::soon([&] {
        const Result<void> committed = transfer.commit();
        return committed || committed.error().code != Errc::working;
    }));
    EXPECT_EQ(code_of(transfer.commit()), Errc::aborted);
    EXPECT_TRUE(store_.data.empty());
}

TEST_P(AsyncLocks, ACompletionThatBlocksHoldsUpNoOther) {
    constexpr int kReaders = 20;
    std::latch all_have_begun(kReaders);
    Transaction writer = node_->begin();
    std::vector<Transaction> readers;
    must(store_.put(writer.tid(), "key", "value"));
    for (int count = 0; count < kReaders; ++count)
        must(store_.lock_async(readers.emplace_back(node_->begin()).tid(), "key", LockMode::shared,
                               [&, done = results_.add()](const Result<void>& locked) {
                                   all_have_begun.arrive_and_wait();
                                   done(locked);
                               }));
    must(writer.commit());
    results_.await_all();
}

TEST_P(AsyncLocks, ACancelledRequestLeavesTheQueueAndItsTransactionGoesOn) {
    const Transaction reader = node_->begin(), later = node_->begin();
    Transaction writer = node_->begin();
    lock(reader, "key", LockMode::shared);
    const PendingWait blocked = write(writer, "key", "never");
    lock(later, "key", LockMode::shared);
    EXPECT_EQ(results_.reported(), 1U);
    blocked.cancel();
    EXPECT_EQ(code_of(results_.at(1)), Errc::cancelled);
    must(results_.at(2));
    must(store_.put(writer.tid(), "other", "value"));
    must(writer.commit());
    EXPECT_EQ(store_.data, (Data{{"other", "value"}}));
}

TEST_P(AsyncLocks, ADeadlockAbortsTheYoungerAndADeadlineEndsAWait) {
    Transaction older = node_->begin();
    std::this_thread::sleep_for(milliseconds(1));
    Transaction younger = node_->begin();
    lock(older, "a");
    lock(younger, KeyRange::with_prefix("b"));
    must(results_.at(1));
    lock(younger, "a");
    lock(older, "b");
    EXPECT_TRUE(contains(results_.at(2).error().message, "deadlock"));
    EXPECT_EQ(code_of(younger.commit()), Errc::aborted);
    must(results_.at(3));
    const Transaction hasty = node_->begin(milliseconds(300));
    if (store_.lock_async(hasty.tid(), "a", LockMode::shared, results_.add())) {
        EXPECT_EQ(code_of(results_.at(4)), Errc::aborted);
    }
}

TEST_P(AsyncLocks, ADistributedTransactionGivesWayToAnOlderOneAndTheCloseEndsTheRest) {
    node_.reset();
    Store store("store");
    auto callee = std::make_unique<Callee>(folder_ / "async", NodeOptions{.services = {&store}});
    const std::array calls = {callee->admit(1, 1), callee->admit(2, 2), callee->admit(3, 3)};
    for (const size_t index : {1, 2, 0})
        must(store.lock_async(calls.at(index).tag.tid, "key", LockMode::exclusive, results_.add()));
    EXPECT_TRUE(contains(results_.at(1).error().message, "older transaction"));
    EXPECT_EQ(results_.reported(), 2U);
    callee.reset();
    EXPECT_EQ(results_.reported(), 3U);
    EXPECT_EQ(code_of(results_.at(2)), Errc::unavailable);
}

TEST_P(AsyncLocks, WritesWaitForACheckpointWithoutThreads) {
    std::promise<void> may_save;
    store_.before_save = [saving = may_save.get_future().share()] { saving.wait(); };
    const std::string value(8000, 'v');
    std::vector<Transaction> waiting;
    std::vector<PendingWait> waits;
    const size_t threads = threads_of_process();
    // No commit is applied during a checkpoint, so these abort, and fill the log all the same.
    for (size_t count = 0; waiting.size() < 200 && count < 100'000; ++count) {
        Transaction change = node_->begin();
        const size_t before = results_.reported();
        const PendingWait wait =
            write(change, std::to_string(count), waiting.empty() ? value : "v");
        if (results_.reported() > before && waiting.empty()) continue;
        waiting.push_back(std::move(change));
        waits.push_back(wait);
    }
    ASSERT_EQ(waiting.size(), 200U);
    EXPECT_LT(threads_of_process(), threads + 20);
    waits.back().cancel();
    may_save.set_value();
    results_.await_all();
    for (size_t index = 0; index + 1 < results_.reported(); ++index) must(results_.at(index));
    for (Transaction& change : waiting) must(change.commit());
    EXPECT_GE(store_.data.size(), 199U);
    EXPECT_GT(store_.saves, 0);
}

}  // namespace
}  // namespace cinnabar::services_test
