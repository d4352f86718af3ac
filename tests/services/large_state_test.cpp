// A LoggedState with large transactions, deferred records, and checkpoints beside its commits.
#include <sys/resource.h>

#include <random>
#include "cinnabar/key_value_store.hpp"
#include "cinnabar/retry.hpp"

#include "fixture.hpp"
#include "locks/lock_list.hpp"

namespace cinnabar::services_test {
namespace {

// One snapshot in a thread of the node waits for the test before it emits anything.
class HeldStore final : public Store {
  public:
    using LoggedState::await_space;
    using LoggedState::look_up;
    using LoggedState::would_await_space;
    using Store::Store;

    std::promise<void> is_saving, may_save;
    std::atomic<bool> holds_next = true;

  private:
    CheckpointSnapshot snapshot_for_checkpoint() override {
        if (std::this_thread::get_id() == test_thread_ || !holds_next.exchange(false)) return {};
        return [this, frozen = data](const Emit& emit) {
            is_saving.set_value();
            EXPECT_EQ(may_save.get_future().wait_for(std::chrono::seconds(60)),
                      std::future_status::ready);
            for (const auto& [key, value] : frozen) emit({key, value});
        };
    }

    const std::thread::id test_thread_ = std::this_thread::get_id();
};

using LargeState = node_test::NodeTest;
INSTANTIATE_TEST_SUITE_P(Services, LargeState, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

TEST_P(LargeState, ALookUpGetsOnlyTheOwnRecordsOfItsKeys) {
    HeldStore store("store");
    const auto node = open_node({&store}, path_);
    Transaction transaction = node->begin();
    const auto seen = [&](const KeyRange& keys) {
        std::string values;
        must(store.look_up(transaction.tid(), keys, [&](std::span<const Fields* const> own) {
            for (const Fields* record : own) values += record->at(1);
        }));
        return values;
    };
    EXPECT_EQ(seen("b"), "");
    must(store.put(transaction.tid(), "c", "1"));
    must(store.put(transaction.tid(), "b", "2"));
    EXPECT_EQ(seen("b"), "2");
    must(store.write(transaction.tid(), {"b", "c"}, {"bb", "3"}));
    must(store.put(transaction.tid(), "b", "4"));
    EXPECT_EQ(seen("b"), "234");
    EXPECT_EQ(seen("bb"), "3");
    EXPECT_EQ(seen("c"), "1");
    EXPECT_EQ(seen({"a", "b"}), "");
    EXPECT_EQ(seen({"a", std::nullopt}), "1234");
}

TEST_P(LargeState, LookUpsAgreeWithAListOfTheWrites) {
    const uint64_t seed = number_from("CINNABAR_SEED", 1);
    std::printf("CINNABAR_SEED=%lu\n", seed);
    std::mt19937_64 random(seed);
    const auto draw_keys = [&]() -> KeyRange {
        const uint64_t first = 100 + random() % 60, kind = random() % 20;
        if (kind == 0) return {std::to_string(first), std::nullopt};
        if (kind > 5) return std::to_string(first);
        return {std::to_string(first), std::to_string(first + random() % 8)};
    };
    HeldStore store("store");
    const auto node = open_node({&store}, path_);
    const Transaction transaction = node->begin();
    std::vector<KeyRange> written;
    while (written.size() < 1500) {
        const KeyRange keys = draw_keys();
        std::vector<size_t> expected, found;
        for (size_t i = 0; i < written.size(); ++i)
            if (LockView::of(keys, {}).overlaps(LockView::of(written[i], {})))
                expected.push_back(i);
        must(store.look_up(transaction.tid(), keys, [&](std::span<const Fields* const> own) {
            for (const Fields* record : own) found.push_back(std::stoul(record->at(1)));
        }));
        ASSERT_EQ(found, expected);
        written.push_back(draw_keys());
        must(store.write(transaction.tid(), written.back(),
                         {"", std::to_string(written.size() - 1)}));
    }
}

// If a step took time for each earlier one, the transaction would pass its deadline.
TEST_P(LargeState, ManyLookUpsBetweenWritesTakeLinearTime) {
    HeldStore store("store");
    const auto node = open_node({&store}, make_pool(1, 64 << 20));
    const Transaction transaction = node->begin();
    const Tid& tid = transaction.tid();
    must(store.write(tid, {"a", "b"}, {"", ""}));
    for (size_t i = 1; i <= 60'000; ++i) {
        const std::string key = std::to_string(1'000'000 + i);
        must(store.look_up(tid, "a", [&](auto own) { EXPECT_EQ(own.size(), i); }));
        must(store.put(tid, "a", ""));
        must(store.look_up(tid, key, [&](auto own) { EXPECT_TRUE(own.empty()); }));
        must(store.write(tid, {"", key + "!"}, {"", ""}));
    }
}

// As in the manual, the pool has three times the states, 12 segments and 4 MiB for its tables.
TEST_P(LargeState, AsManyStatesAsANodeAcceptsRunForEver) {
    constexpr size_t kSegmentBytes = 128 << 10, kStates = 63;
    for (const size_t state_bytes : {kSegmentBytes / 8, kSegmentBytes / 3, kSegmentBytes * 9 / 4}) {
        SCOPED_TRACE(state_bytes);
        const auto path = folder_ / std::to_string(state_bytes);
        const size_t needed = 3 * kStates * state_bytes + 12 * kSegmentBytes;
        must(Log::create(path, {.pool_bytes = (4 << 20) + needed, .segment_bytes = kSegmentBytes}));
        std::vector<Data> committed(kStates);
        for (int run = 0; run < 2; ++run) {
            std::deque<Store> stores;
            std::vector<Service*> services(kStates);
            for (Service*& one : services)
                one = &stores.emplace_back(std::to_string(stores.size()));
            const auto node = open_node(services, path);
            for (size_t i = 0; i < kStates; ++i) ASSERT_TRUE(stores[i].data == committed[i]);
            for (size_t i = 0; i * state_bytes / 4 < node->log()->pool_bytes() * 3 / 2; ++i) {
                const size_t store = i % kStates, part = i / kStates % 4;
                const std::string key = std::to_string(part);
                const std::string value(state_bytes / 4, static_cast<char>(i));
                put_and_commit(*node, stores[store], key, value);
                committed[store][key] = value;
            }
        }
    }
    EXPECT_EQ(alarms_, "");
}

TEST_P(LargeState, ReadsThatAnnounceAWriteNeverAbort) {
    Store store("store");
    const auto node = open_node({&store}, path_);
    const auto count = [&] {
        for (int i = 0; i < 200; ++i) {
            Transaction transaction = node->begin();
            std::string value;
            const auto look = [&](auto) { value = store.data["key"]; };
            must(store.read(transaction.tid(), "key", look, LockMode::exclusive));
            std::this_thread::yield();
            must(store.put(transaction.tid(), "key", value + "x"));
            must(transaction.commit());
        }
    };
    auto other = std::async(std::launch::async, count);
    count();
    other.get();
    EXPECT_EQ(store.data["key"].size(), 400U);
}

TEST_P(LargeState, SmallAndLargeRecordsKeepTheirOrder) {
    const std::string large(3000, 'x');
    {
        Store store("store");
        const auto node = open_node({&store}, path_);
        Transaction transaction = node->begin();
        for (const auto& [key, value] : std::vector<std::pair<std::string, std::string>>{
                 {"a", "small"}, {"a", large}, {"b", large}, {"b", "small"}})
            must(store.put(transaction.tid(), key, value));
        must(transaction.commit());
    }
    Store store("store");
    const auto node = open_node({&store}, path_);
    EXPECT_EQ(store.data, (Data{{"a", large}, {"b", "small"}}));
}

TEST_P(LargeState, ACommitWhoseDeferredRecordsFindTheLogFullAborts) {
    {
        Store store("store");
        const auto node = open_node({&store, &left_}, path_);
        Transaction deferred = node->begin(), filler = node->begin();
        must(store.put(deferred.tid(), "key", std::string(1000, 'x')));
        while (left_.add(filler.tid(), 1, 1)) continue;
        const Result<void> done = deferred.commit();
        EXPECT_EQ(code_of(done), Errc::aborted);
        EXPECT_EQ(deferred.end().outcome, Outcome::aborted);
        EXPECT_TRUE(store.data.empty());
    }
    Store store("store");
    node_test::Accounts left("left");
    const auto node = open_node({&store, &left}, path_);
    EXPECT_TRUE(store.data.empty());
}

// Listing the transactions promotes them, and the node then counts every participant as notified.
TEST_P(LargeState, ACheckpointBetweenTheDecisionAndApplyLosesNothing) {
    for (const bool is_promoted : {false, true}) {
        const auto pool = make_pool(is_promoted ? 1 : 2);
        {
            Store store("store");
            SlowToEnd slow;
            const auto node = open_node({&slow, &store}, pool);
            Transaction transaction = node->begin();
            (void)must(slow.enter(transaction.tid()));
            must(store.put(transaction.tid(), "key", "value"));
            auto commit = std::async(std::launch::async, [&] { must(transaction.commit()); });
            slow.entered.get_future().wait();
            if (is_promoted) (void)node->outcome(transaction.tid());  // That promotes it.
            EXPECT_TRUE(store.write_checkpoint());
            slow.released.set_value();
            commit.get();
        }
        Store store("store");
        const auto node = open_node({&store}, pool);
        EXPECT_EQ(store.data, (Data{{"key", "value"}})) << is_promoted;
    }
}

TEST_P(LargeState, TransactionsCommitWhileTheNodeSavesASnapshot) {
    const auto pool = make_pool(1);
    Data expected;
    {
        HeldStore store("store");
        const auto node = open_node({&store}, pool);
        const std::future<void> is_saving = store.is_saving.get_future();
        while (is_saving.wait_for(milliseconds(0)) != std::future_status::ready)
            put_and_commit(*node, store, "before", std::string(1000, 'x'));
        put_and_commit(*node, store, "before", "changed");
        put_and_commit(*node, store, "during", "added");
        store.may_save.set_value();
        expected = store.data;
    }
    Store store("store");
    const auto node = open_node({&store}, pool);
    EXPECT_EQ(store.data, expected);
}

// The writers' share of this pool is 1 MiB. A writer that is paced sleeps before each write.
TEST_P(LargeState, AfterAShortCheckpointWritersUseHalfOfTheirShareWithoutSleeping) {
    const auto sleeps = [] {
        rusage usage = {};
        ::getrusage(RUSAGE_THREAD, &usage);
        return usage.ru_nvcsw;
    };
    const auto sleeps_beside_second_checkpoint = [&](int pool) {
        HeldStore store("store");
        store.holds_next = false;
        const auto node = open_node({&store}, make_pool(pool));
        const auto commit = [&] { put_and_commit(*node, store, "k", std::string(3000, 'x')); };
        while (!store.would_await_space()) commit();
        must(store.await_space());
        store.holds_next = true;
        while (!store.would_await_space()) commit();
        const bool is_held = store.is_saving.get_future().wait_for(std::chrono::seconds(1)) ==
                             std::future_status::ready;
        const long before = sleeps();
        for (int i = 0; i < 100; ++i) commit();
        const long after = sleeps();
        store.may_save.set_value();
        return is_held ? after - before : 100;
    };
    // A busy machine can make the first checkpoint long.
    for (int pool = 1; sleeps_beside_second_checkpoint(pool) >= 50; ++pool) ASSERT_LT(pool, 8);
}

// The writers log many times the pool's size, and each checkpoint runs beside them.
TEST_P(LargeState, AKeyValueStoreLosesNoCommitBesideItsCheckpoints) {
    const auto pool = make_pool(1, 16 << 20);
    constexpr int kKeys = 500, kRounds = 20;
    const auto value_of_round = [](int round) { return std::string(1000, char('a' + round)); };
    {
        KeyValueStore store("store");
        const auto node = open_node({&store}, pool);
        const auto write = [&](const std::string& prefix) {
            for (int step = 0; step < kKeys * kRounds; ++step)
                must(run_transaction(*node, [&](const Tid& tid) {
                    const std::string key = prefix + std::to_string(step % kKeys);
                    return store.put(tid, key, value_of_round(step / kKeys)).and_then([&] {
                        return store.put(tid, "once" + prefix + std::to_string(step), "1");
                    });
                }));
        };
        auto other = std::async(std::launch::async, write, "a");
        write("b");
        other.get();
    }
    KeyValueStore store("store");
    const auto node = open_node({&store}, pool);
    const Transaction reader = node->begin();
    for (const std::string prefix : {"a", "b"})
        for (int step = 0; step < kKeys * kRounds; ++step) {
            const std::string key = prefix + std::to_string(step);
            ASSERT_EQ(must(store.get(reader.tid(), "once" + key)), "1") << key;
            if (step >= kKeys) continue;
            ASSERT_EQ(must(store.get(reader.tid(), key)), value_of_round(kRounds - 1)) << key;
        }
    EXPECT_EQ(alarms_, "");
}

}  // namespace
}  // namespace cinnabar::services_test
