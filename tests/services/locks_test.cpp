// The lock table, in a participant that has nothing else.
#include "cinnabar/locks.hpp"

#include <array>
#include <random>
#include <set>

#include "fixture.hpp"
#include "services/locks/lock_manager.hpp"

namespace cinnabar::services_test {
namespace {

constexpr LockMode kShared = LockMode::shared, kExclusive = LockMode::exclusive;
using Request = std::future<Result<void>>;

class Locker final : public Service {
  public:
    explicit Locker(std::string name)
        : Service(std::move(name), ServiceClass::two_phase),
          table([this](const Tid& tid) { return enter(tid); }, milliseconds(5)) {}

    Result<void> lock(const Tid& tid, const KeyRange& keys, LockMode mode = kExclusive) {
        return table.acquire(tid, {keys, mode}).map([](const Work&) {});
    }
    // Returns when the request is in the queue, or has been answered.
    Request start(const Tid& tid, const KeyRange& keys, LockMode mode = kExclusive) {
        const size_t before = table.waiting();
        Request request =
            std::async(std::launch::async, [=, this] { return lock(tid, keys, mode); });
        EXPECT_TRUE(soon([&] { return table.waiting() > before || is_answered(request); }));
        return request;
    }
    static bool is_answered(const Request& request) {
        return request.wait_for(milliseconds(0)) == std::future_status::ready;
    }

    using Service::enter;
    LockTable table;

  private:
    void end(const Tid& tid, Ending) override { table.release(tid); }
};

class Locks : public node_test::NodeTest {
  protected:
    void SetUp() override {
        NodeTest::SetUp();
        callee_.emplace(path_, node_options({&one_, &other_}));
    }
    void TearDown() override {
        callee_.reset();
        EXPECT_EQ(alarms_, "");
        NodeTest::TearDown();
    }
    Transaction begin(milliseconds deadline = std::chrono::hours(1)) {
        return callee_->node->begin(deadline);
    }

    Locker one_{"one"}, other_{"other"};
    std::optional<Callee> callee_;
};
INSTANTIATE_TEST_SUITE_P(Services, Locks, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

TEST_P(Locks, ReadersShareAndAWriterWaitsForAllOfThem) {
    Transaction first = begin(), second = begin(), writer = begin();
    must(one_.lock(first.tid(), "key", kShared));
    must(one_.lock(second.tid(), "key", kShared));
    Request request = one_.start(writer.tid(), "key");
    must(first.commit());
    EXPECT_EQ(one_.table.waiting(), 1U);
    second.abort();
    must(request.get());
    EXPECT_EQ(one_.table.held(writer.tid()), std::vector<Lock>({{"key", kExclusive}}));
    EXPECT_TRUE(one_.table.held(first.tid()).empty());
}

TEST_P(Locks, ALaterReaderDoesNotOvertakeAWaitingWriter) {
    Transaction holder = begin(), writer = begin(), reader = begin();
    must(one_.lock(holder.tid(), "key", kShared));
    Request write = one_.start(writer.tid(), "key");
    Request read = one_.start(reader.tid(), "key", kShared);
    EXPECT_EQ(one_.table.waiting(), 2U);
    holder.abort();
    must(write.get());
    EXPECT_EQ(one_.table.waiting(), 1U);
    writer.abort();
    must(read.get());
}

TEST_P(Locks, AHolderIsNotQueuedAfterThoseThatWaitForIt) {
    Transaction holder = begin(), scan = begin();
    must(one_.lock(holder.tid(), "a", kShared));
    Request request = one_.start(scan.tid(), {"a", "z"});
    must(one_.lock(holder.tid(), "a"));
    must(one_.lock(holder.tid(), "b"));
    must(holder.commit());
    must(request.get());
}

TEST_P(Locks, ARangeCoversItsKeysAndNoOthers) {
    Transaction scan = begin();
    must(one_.lock(scan.tid(), KeyRange::with_prefix("b\xff"), kShared));
    for (const auto& [key, is_covered] : std::map<std::string, bool>{
             {"", false}, {"b", false}, {"b\xff", true}, {"b\xff\xff", true}, {"c", false}}) {
        Transaction writer = begin();
        Request request = one_.start(writer.tid(), key);
        EXPECT_EQ(one_.table.waiting(), is_covered ? 1U : 0U) << key;
        writer.abort();
        EXPECT_EQ(code_of(request.get()), is_covered ? Errc::aborted : Errc{}) << key;
    }
    EXPECT_EQ(KeyRange::with_prefix(""), KeyRange("", std::nullopt));
    EXPECT_EQ(code_of(one_.lock(scan.tid(), {"b", "a"})), Errc::invalid_argument);
    must(one_.lock(scan.tid(), {"b", "b"}));
    must(one_.lock(scan.tid(), "b\xff!", kShared));
    EXPECT_EQ(one_.table.held(scan.tid()).size(), 1U);
}

// The test would hang if one of these calls took the mutex that all tables share.
TEST_P(Locks, WithoutAConflictNoSharedMutexIsTaken) {
    services::LockManager addresses([this](const Tid& tid) { return other_.enter(tid); });
    {
        Transaction scan = begin(), waiter = begin();
        must(one_.lock(scan.tid(), {"a", "z"}, kShared));
        Request request = one_.start(waiter.tid(), "key");
        must(scan.commit());
        must(request.get());
    }
    const std::unique_lock shared_mutex = LockQueue::lock();
    Transaction first = begin(), second = begin();
    for (const Transaction* transaction : {&first, &second}) {
        const Tid& tid = transaction->tid();
        must(one_.lock(tid, "key", kShared));
        must(one_.lock(tid, text_of(tid), kShared));
        must(one_.lock(tid, text_of(tid)));
        must(one_.lock(tid, text_of(tid), kShared));
        EXPECT_EQ(one_.table.held(tid).size(), 3U);
        const uint64_t address = transaction == &first ? 1000 : 1100;
        (void)must(addresses.acquire(tid, address, address + 100, kExclusive));
    }
    addresses.release(first.tid());
    addresses.release(second.tid());
    must(first.commit());
    second.abort();
}

// A request that waited for ever would pass its deadline, and not be the victim of a deadlock.
TEST_P(Locks, ManyWaitersForKeysAndRangesExcludeEachOtherAndAllAdvance) {
    constexpr size_t kKeys = 4, kThreads = 24;
    const uint64_t seed = number_from("CINNABAR_SEED", 1);
    std::printf("CINNABAR_SEED=%lu\n", seed);
    std::array<std::atomic<int>, kKeys> writers = {};
    const auto run = [&](uint64_t thread) {
        std::mt19937_64 random(seed * 100 + thread);
        for (int round = 0; round < 100; ++round) {
            const Transaction transaction = begin(milliseconds(100'000));
            for (uint64_t locks = 1 + random() % 3; locks > 0; --locks) {
                const size_t key = random() % kKeys;
                const std::string name = std::to_string(key);
                const bool writes = random() % 2 == 0;
                const KeyRange keys = random() % 8 == 0 ? KeyRange(name, std::nullopt) : name;
                const auto done = one_.lock(transaction.tid(), keys, writes ? kExclusive : kShared);
                if (!done) {
                    EXPECT_TRUE(contains(done.error().message, "youngest in a deadlock"));
                    break;
                }
                EXPECT_EQ(writers.at(key).fetch_add(writes ? 1 : 0), 0);
                std::this_thread::yield();
                writers.at(key) -= writes ? 1 : 0;
            }
        }
    };
    std::vector<std::future<void>> threads(kThreads);
    for (size_t i = 0; i < kThreads; ++i) threads[i] = std::async(std::launch::async, run, i);
    threads.clear();
    EXPECT_EQ(one_.table.waiting(), 0U);
}

// Each scan would be slow if it looked at all locks again.
TEST_P(Locks, ManyLocksAndManyScansTakeLinearTime) {
    const uint64_t locks = number_from("CINNABAR_TEST_FULL", 0) != 0 ? 1'000'000 : 50'000;
    Transaction large = begin();
    for (uint64_t key = 0; key < locks; ++key) {
        must(one_.lock(large.tid(), std::to_string(key)));
        if (key < locks / 2 || key % 10 != 0) continue;
        Transaction scan = begin();
        must(one_.lock(scan.tid(), {"a", "z"}, kShared));
    }
    EXPECT_EQ(one_.table.held(large.tid(), locks - 1).size(), 1U);
    Transaction scan = begin();
    Request request = one_.start(scan.tid(), {"77", "78"}, kShared);
    EXPECT_EQ(one_.table.waiting(), 1U);
    must(large.commit());
    must(request.get());
}

TEST_P(Locks, ARetryIsOlderThanWhatBeganAfterItsFirstAttempt) {
    Transaction first_attempt = begin();
    first_attempt.abort();
    std::this_thread::sleep_for(milliseconds(1));
    Transaction rival = begin();
    Transaction retry = callee_->node->retry(callee_->node->retry(first_attempt));
    must(one_.lock(rival.tid(), "key", kShared));
    must(one_.lock(retry.tid(), "key", kShared));
    Request of_rival = one_.start(rival.tid(), "key");
    Request of_retry =
        std::async(std::launch::async, [&] { return one_.lock(retry.tid(), "key"); });
    EXPECT_EQ(code_of(of_rival.get()), Errc::aborted);
    rival.abort();
    must(of_retry.get());
}

// The deadlines are an hour, so only detection can end these tests.
TEST_P(Locks, TheYoungerAbortsWhicheverClosesACycleOverTwoTables) {
    for (const bool older_closes : {false, true}) {
        Transaction older = begin(), younger = begin();
        must(one_.lock(older.tid(), "key"));
        must(other_.lock(younger.tid(), "key"));
        Request of_older, of_younger;
        if (older_closes) of_younger = one_.start(younger.tid(), "key");
        of_older = other_.start(older.tid(), "key");
        if (!older_closes) of_younger = one_.start(younger.tid(), "key");
        const Result<void> refused = of_younger.get();
        ASSERT_EQ(code_of(refused), Errc::aborted);
        EXPECT_TRUE(contains(refused.error().message, "deadlock")) << refused.error().message;
        EXPECT_EQ(code_of(younger.commit()), Errc::aborted);
        must(of_older.get());
        must(older.commit());
    }
}

TEST_P(Locks, OfTwoReadersThatUpgradeTheYoungerAborts) {
    Transaction older = begin(), younger = begin();
    must(one_.lock(younger.tid(), "key", kShared));
    must(one_.lock(older.tid(), "key", kShared));
    Request upgrade = one_.start(older.tid(), "key");
    EXPECT_EQ(code_of(one_.lock(younger.tid(), "key")), Errc::aborted);
    younger.abort();
    must(upgrade.get());
}

TEST_P(Locks, ADeadlineEndsAWait) {
    Transaction holder = begin();
    must(one_.lock(holder.tid(), "key"));
    Transaction waiter = begin(milliseconds(50));
    EXPECT_FALSE(one_.lock(waiter.tid(), "key"));
    EXPECT_EQ(code_of(waiter.commit()), Errc::aborted);
    EXPECT_EQ(one_.table.waiting(), 0U);
}

TEST_P(Locks, WithoutProbesADistributedTransactionWaitsOnlyForYoungerOnes) {
    const Tid middle = callee_->admit(1, 200).tag.tid;
    must(one_.lock(middle, "key"));
    const Result<void> refused = one_.lock(callee_->admit(2, 300).tag.tid, "key");
    ASSERT_EQ(code_of(refused), Errc::aborted);
    EXPECT_TRUE(contains(refused.error().message, text_of(middle))) << refused.error().message;
    EXPECT_EQ(code_of(one_.lock(callee_->admit(3, 0).tag.tid, "key")), Errc::aborted);
    Transaction caller = begin();
    callee_->call_out(caller.tid());
    EXPECT_EQ(code_of(one_.lock(caller.tid(), "key")), Errc::aborted);

    Transaction local = begin();
    Request of_older = one_.start(callee_->admit(4, 100).tag.tid, "key", kShared);
    Request of_local = one_.start(local.tid(), "key", kShared);
    EXPECT_EQ(of_older.wait_for(milliseconds(50)), std::future_status::timeout);
    EXPECT_FALSE(Locker::is_answered(of_local));
    callee_->decide(middle, Outcome::aborted);
    must(of_older.get());
    must(of_local.get());
}

// The older one may be waiting at another node for the waiter.
TEST_P(Locks, WaitingForAnOlderOneThroughALocalOneCountsToo) {
    const Tid older = callee_->admit(1, 100).tag.tid;
    Transaction local = begin();
    must(one_.lock(older, "key"));
    must(other_.lock(local.tid(), "key"));
    Request of_waiter = other_.start(callee_->admit(2, 200).tag.tid, "key");
    EXPECT_EQ(of_waiter.wait_for(milliseconds(20)), std::future_status::timeout);
    Request of_local = one_.start(local.tid(), "key");
    EXPECT_EQ(code_of(of_waiter.get()), Errc::aborted);
    callee_->decide(older, Outcome::aborted);
    must(of_local.get());
}

TEST(GrantedLocks, AgreeWithAListOfLocks) {
    const uint64_t seed = number_from("CINNABAR_SEED", 1);
    std::printf("CINNABAR_SEED=%lu\n", seed);
    std::mt19937_64 random(seed);
    const auto key = [&] {
        return std::string(random() % 3, static_cast<char>('a' + random() % 4));
    };
    GrantedLocks<Tid> granted;
    std::map<Tid, std::vector<Lock>> model;
    const auto release = [&](const Tid& tid) {
        for (const Lock& lock : std::exchange(model[tid], {})) granted.remove(tid, lock.keys);
    };
    for (int step = 0; step < 5000; ++step) {
        const Tid tid{{{1}, 1}, 1 + random() % 5};
        const std::array<KeyRange, 3> shapes{{key(), {key(), key()}, {key(), std::nullopt}}};
        const Lock lock{shapes[random() % 3], random() % 4 == 0 ? kExclusive : kShared};
        if (random() % 4 == 0) release(tid);
        if (LockView::of(lock.keys, lock.mode).is_empty()) continue;
        std::set<Tid> found, expected;
        granted.any_conflict(lock, [&](const Tid& holder) { return found.insert(holder), false; });
        for (const auto& [holder, locks] : model)
            for (const Lock& held : locks)
                if (conflict(held.mode, lock.mode) &&
                    LockView::of(held.keys, {}).overlaps(LockView::of(lock.keys, {})))
                    expected.insert(holder);
        ASSERT_EQ(found, expected) << "step " << step;
        granted.add(tid, lock);
        model[tid].push_back(lock);
        ASSERT_TRUE(granted.covers(tid, lock));
    }
    for (const auto& [tid, locks] : model) release(tid);
    EXPECT_EQ(granted.intervals(), 1U);
}

}  // namespace
}  // namespace cinnabar::services_test
