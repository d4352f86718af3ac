// What a KeyValueStore shows while the sync of a commit is held up, and after it has failed.
#include <sys/mman.h>

#include <thread>

#include "cinnabar/retry.hpp"
#include "store_fixture.hpp"

namespace {
std::atomic<bool> is_disk_stalled = false, is_disk_failing = false;
std::atomic<int> syncs_begun = 0;
}  // namespace

// NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming)
extern "C" {
int __real_msync(void* address, size_t bytes, int flags);

int __wrap_msync(void* address, size_t bytes, int flags) {
    ++syncs_begun;
    is_disk_stalled.wait(true);
    if (!is_disk_failing) return __real_msync(address, bytes, flags);
    errno = EIO;
    return -1;
}
}
// NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming)

namespace cinnabar::services_test {
namespace {

// A wait that wrongly ends does so within this time, at least in most runs.
constexpr milliseconds kMoment{30};

class EarlyRelease : public StoreTest {
  protected:
    void SetUp() override {
        StoreTest::SetUp();
        commit({{"gone", "old"}, {"hot", "0"}, {"quiet", "old"}});
        is_disk_stalled = true;
    }
    void TearDown() override {
        resume();
        node_.reset();
        is_disk_failing = false;
        StoreTest::TearDown();
    }

    static void resume() {
        is_disk_stalled = false;
        is_disk_stalled.notify_all();
    }
    // Adds 1 to "hot", and erases "gone". No call waits.
    Later<void> begin_commit(Tid* tid = nullptr) {
        Transaction transaction = node_->begin();
        if (tid != nullptr) *tid = transaction.tid();
        const Value old = must(store_->get(transaction.tid(), "hot", LockMode::exclusive));
        must(store_->put(transaction.tid(), "hot", std::to_string(std::stoi(old.value()) + 1)));
        must(store_->erase(transaction.tid(), "gone"));
        Later<void> committed;
        must(transaction.commit_async(committed.done()));
        return committed;
    }

    const Rows before_{{"gone", "old"}, {"hot", "0"}, {"quiet", "old"}};
};
INSTANTIATE_TEST_SUITE_P(KeyValue, EarlyRelease, testing::Values(log_test::kPage),
                         log_test::medium_name);

TEST_P(EarlyRelease, TheWritersOfOneKeyShareASync) {
    const int syncs_before = syncs_begun;
    KeyValueStore::Snapshot snapshot = must(store_->snapshot());
    std::vector<Later<void>> commits(50);
    for (Later<void>& committed : commits) committed = begin_commit();
    EXPECT_FALSE(commits.front().is_ready(kMoment));
    must(snapshot.renew());
    EXPECT_EQ(rows_of(snapshot), before_);
    resume();
    for (const Later<void>& committed : commits) must(committed.get());
    EXPECT_LE(syncs_begun - syncs_before, 4);
    must(snapshot.renew());
    EXPECT_EQ(rows_of(snapshot), (Rows{{"hot", "50"}, {"quiet", "old"}}));
}

TEST_P(EarlyRelease, ASharedReadWaitsOnlyForTheCommitsOfItsKeys) {
    begin_commit();
    Transaction reader = node_->begin();
    const Tid tid = reader.tid();
    EXPECT_EQ(must(store_->get(tid, "quiet")), "old");
    EXPECT_EQ(must(store_->scan(tid, KeyRange::all(), {1, true})).size(), 1U);
    Later<Value> hot, gone, cancelled;
    Later<Rows> none;
    must(store_->get_async(tid, "hot", hot.done()));
    must(store_->get_async(tid, "gone", gone.done()));
    must(store_->scan_async(tid, {"a", "h"}, {}, none.done()));
    must(store_->get_async(tid, "hot", cancelled.done())).cancel();
    EXPECT_EQ(code_of(cancelled.get()), Errc::cancelled);
    auto got = std::async([&] { return store_->get(tid, "gone"); });
    auto scanned = std::async([&] { return store_->scan(tid, {"h", "i"}); });
    EXPECT_FALSE(hot.is_ready(kMoment) || gone.is_ready() || none.is_ready());
    EXPECT_EQ(got.wait_for(milliseconds(0)), std::future_status::timeout);
    EXPECT_EQ(scanned.wait_for(milliseconds(0)), std::future_status::timeout);
    resume();
    EXPECT_EQ(must(hot.get()), "1");
    EXPECT_EQ(must(gone.get()), std::nullopt);
    EXPECT_EQ(must(none.get()), Rows{});
    EXPECT_EQ(must(got.get()), std::nullopt);
    EXPECT_EQ(must(scanned.get()), (Rows{{"hot", "1"}}));
}

TEST_P(EarlyRelease, ACommitWithoutAWriteWaitsForWhatItHasRead) {
    begin_commit();
    Transaction unrelated = node_->begin(), dependent = node_->begin();
    must(store_->get(unrelated.tid(), "quiet", LockMode::exclusive));
    must(unrelated.commit());
    EXPECT_EQ(must(store_->get(dependent.tid(), "hot", LockMode::exclusive)), "1");
    Later<void> committed;
    must(dependent.commit_async(committed.done()));
    EXPECT_FALSE(committed.is_ready(kMoment));
    resume();
    must(committed.get());
}

TEST_P(EarlyRelease, AnAbortWaitsForWhatItHasReadAndReleasesItsLocksFirst) {
    begin_commit();
    Transaction unrelated = node_->begin(), dependent = node_->begin();
    must(store_->get(unrelated.tid(), "quiet", LockMode::exclusive));
    unrelated.abort();
    EXPECT_EQ(must(store_->scan(dependent.tid(), {"a", "h"}, {.mode = LockMode::exclusive})),
              Rows{});
    auto aborted = std::async(std::launch::async, [&] { dependent.abort(); });
    begin_commit();
    EXPECT_EQ(aborted.wait_for(kMoment), std::future_status::timeout);
    resume();
}

TEST_P(EarlyRelease, ABodysOwnErrorWaitsAndGivesWayToAFailedSync) {
    begin_commit();
    const auto refuse = [this](const Tid& tid) -> Result<void> {
        EXPECT_EQ(must(store_->get(tid, "hot", LockMode::exclusive)), "1");
        return fail(Errc::already_exists, "it has been counted");
    };
    Later<void> of_async_body;
    must(run_transaction_async(
        *node_, [&](const Tid& tid, const auto& finish) { finish(refuse(tid)); },
        of_async_body.done()));
    auto of_body = std::async(std::launch::async, [&] { return run_transaction(*node_, refuse); });
    EXPECT_FALSE(of_async_body.is_ready(kMoment));
    EXPECT_EQ(of_body.wait_for(kMoment), std::future_status::timeout);
    is_disk_failing = true;
    resume();
    EXPECT_EQ(code_of(of_async_body.get()), Errc::io);
    EXPECT_EQ(code_of(of_body.get()), Errc::io);
    node_.reset();
    alarms_.clear();
}

TEST_P(EarlyRelease, ACommitThatFailsWaitsEvenAfterTheLocksHaveGone) {
    begin_commit();
    Transaction expired = node_->begin(milliseconds(500));
    const Result<Value> read = store_->get(expired.tid(), "hot", LockMode::exclusive);
    begin_commit();  // It gets the lock at that deadline.
    Later<void> refused;
    must(expired.commit_async(refused.done()));
    EXPECT_TRUE(!read || !refused.is_ready(kMoment));
    resume();
    EXPECT_EQ(code_of(refused.get()), Errc::aborted);
}

TEST_P(EarlyRelease, NothingDependsOnACommitWhoseSyncHasFailed) {
    const Later<void> lost = begin_commit(), follower = begin_commit();
    Transaction dependent = node_->begin(), reader = node_->begin();
    EXPECT_EQ(must(store_->get(dependent.tid(), "hot", LockMode::exclusive)), "2");
    Later<void> confirmed;
    Later<Value> gone;
    must(dependent.commit_async(confirmed.done()));
    must(store_->get_async(reader.tid(), "gone", gone.done()));
    is_disk_failing = true;
    resume();
    EXPECT_EQ(code_of(lost.get()), Errc::undecided);
    EXPECT_EQ(code_of(follower.get()), Errc::undecided);
    EXPECT_FALSE(confirmed.get());
    EXPECT_FALSE(gone.get());
    EXPECT_FALSE(store_->get(reader.tid(), "hot"));
    EXPECT_FALSE(store_->write_checkpoint());
    EXPECT_EQ(present(), before_);
    reader.abort();
    node_.reset();
    EXPECT_EQ(present(), before_);
    alarms_.clear();
}

// Asking for the outcome promotes the transaction to the state machine.
TEST_P(EarlyRelease, TheOutcomeIsUnknownUntilTheSync) {
    Tid tid;
    const Later<void> first = begin_commit(&tid);
    EXPECT_EQ(must(node_->outcome(tid)), Outcome::undecided);
    const Later<void> second = begin_commit();
    EXPECT_FALSE(first.is_ready(kMoment));
    EXPECT_EQ(must(node_->outcome(tid)), Outcome::undecided);
    resume();
    must(first.get());
    must(second.get());
    EXPECT_EQ(must(node_->outcome(tid)), Outcome::committed);
    EXPECT_EQ(present().front().second, "2");
}

TEST_P(EarlyRelease, APromotedCommitIsListedAndNotCountedUntilTheSync) {
    const uint64_t committed_before = node_->counters().committed;
    Tid tid;
    const Later<void> first = begin_commit(&tid);
    must(node_->outcome(tid));
    EXPECT_EQ(std::ranges::count(node_->transactions(), tid, &TransactionStatus::tid), 1);
    EXPECT_EQ(node_->counters().committed, committed_before);
    resume();
    must(first.get());
    EXPECT_EQ(present(), (Rows{{"hot", "1"}, {"quiet", "old"}}));
}

// The second transaction is promoted, so it is applied to the tree after its own sync.
TEST_P(EarlyRelease, ALaterCommitOfAnyKindFollowsAnEarlyOne) {
    const Later<void> first = begin_commit();
    Transaction second = node_->begin();
    must(node_->outcome(second.tid()));
    must(store_->put(second.tid(), "hot", "last"));
    resume();
    must(second.commit());
    EXPECT_EQ(present().front().second, "last");
}

TEST_P(EarlyRelease, ACheckpointHasTheCommitsThatItDoesNotListAsOpen) {
    const Later<void> first = begin_commit(), second = begin_commit();
    auto saved = std::async([&] { return store_->write_checkpoint(); });
    EXPECT_EQ(saved.wait_for(kMoment), std::future_status::timeout);
    resume();
    must(saved.get());
    must(second.get());
    EXPECT_EQ(recovered(as_killed()), (Rows{{"hot", "2"}, {"quiet", "old"}}));
}

TEST_P(EarlyRelease, ALargeCommitKeepsItsLocksAndLeavesNoWorkToLaterCalls) {
    Transaction large = node_->begin();
    for (int i = 0; i < 257; ++i) must(store_->put(large.tid(), std::to_string(i), "new"));
    Later<void> committed;
    must(large.commit_async(committed.done()));
    EXPECT_TRUE(is_locked("256"));
    resume();
    must(committed.get());
    EXPECT_EQ(must(store_->snapshot()).get("256"), "new");
}

TEST_P(EarlyRelease, AnotherParticipantKeepsItsLocksUntilTheSync) {
    resume();
    node_.reset();
    Store other("other");
    store_.emplace("store");
    node_ = open_node({&other, &*store_}, path_);
    is_disk_stalled = true;
    Transaction both = node_->begin();
    must(other.put(both.tid(), "a", "1"));
    must(store_->put(both.tid(), "a", "1"));
    Later<void> committed;
    must(both.commit_async(committed.done()));
    EXPECT_FALSE(is_locked("a"));
    EXPECT_FALSE(committed.is_ready(kMoment));
    EXPECT_EQ(other.data, Data{});
    resume();
    must(committed.get());
    EXPECT_EQ(other.data, (Data{{"a", "1"}}));
    node_.reset();
}

TEST_P(EarlyRelease, ClosingTheNodeCompletesThem) {
    const Later<void> first = begin_commit();
    Transaction dependent = node_->begin();
    must(store_->get(dependent.tid(), "hot", LockMode::exclusive));
    Later<void> confirmed;
    must(dependent.commit_async(confirmed.done()));
    const std::jthread disk([] {
        std::this_thread::sleep_for(kMoment);
        resume();
    });
    node_.reset();
    must(first.get());
    must(confirmed.get());
    EXPECT_EQ(present().front().second, "1");
}

}  // namespace
}  // namespace cinnabar::services_test
