// The workload of cinnabar_store_bench: its keys, and that its check notices a faulty store.
#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <set>

#include "store/workload.hpp"

namespace cinnabar::store_bench {
namespace {

struct FakeStore : Store {
    Result<void> put(unsigned thread, std::span<const std::string> keys,
                     const std::string& value) override {
        for (const std::string& key : keys) {
            if (!loses_puts) data[key] = value;
            threads_of[key].insert(thread);
        }
        return {};
    }
    Result<void> update(unsigned /*thread*/, const std::string& key,
                        const Change& change) override {
        if (!loses_puts) change(data.at(key));
        return {};
    }
    Result<void> get(unsigned /*thread*/, const std::string& key, std::string& value) override {
        value = data.at(key);
        return {};
    }
    Result<void> scan(unsigned /*thread*/, const Visit& visit) override {
        for (const auto& [key, value] : data) visit(key, value);
        return {};
    }

    bool loses_puts = false;
    std::map<std::string, std::string> data;
    std::map<std::string, std::set<unsigned>> threads_of;
};

class StoreWorkload : public testing::Test {
  protected:
    void SetUp() override { ASSERT_TRUE(workload.load(store)); }

    void run_two_threads(Sharing sharing, Mix mix = Mix::four_puts) {
        workload.begin_slice({2, mix, sharing});
        for (unsigned turn = 0; turn < 1000; ++turn) ASSERT_TRUE(workload.commit(store, turn % 2));
        ASSERT_TRUE(workload.check(store));
    }

    const Draws draws{64, Distribution::uniform};
    Workload workload{draws};
    FakeStore store;
};

TEST_F(StoreWorkload, ALostCommitIsFound) {
    run_two_threads(Sharing::different_keys);
    store.loses_puts = true;
    ASSERT_TRUE(workload.commit(store, 1));
    EXPECT_FALSE(workload.check(store));
}

TEST_F(StoreWorkload, AValueOfAnEarlierSliceIsFound) {
    run_two_threads(Sharing::same_keys);
    store.loses_puts = true;
    workload.begin_slice({});
    ASSERT_TRUE(workload.commit(store, 0));
    EXPECT_FALSE(workload.check(store));
}

TEST_F(StoreWorkload, AChangedValueOrAMissingKeyIsFound) {
    ASSERT_TRUE(workload.check(store));
    store.data[key_of(7)].back() = '?';
    EXPECT_FALSE(workload.check(store));
    store.data.erase(key_of(7));
    EXPECT_FALSE(workload.check(store));
}

TEST_F(StoreWorkload, ALostIncrementIsFound) {
    run_two_threads(Sharing::same_keys, Mix::hot_key);
    store.loses_puts = true;
    ASSERT_TRUE(workload.commit(store, 1));
    EXPECT_FALSE(workload.check(store));
}

TEST_F(StoreWorkload, AReadOfAnotherKeysValueIsFound) {
    run_two_threads(Sharing::same_keys, Mix::ycsb_b);
    const auto reads_are_right = [&] {
        for (int read = 0; read < 1000; ++read)
            if (!workload.read(store, 0)) return false;
        return true;
    };
    ASSERT_TRUE(reads_are_right());
    for (auto& [key, value] : store.data) value = store.data[key_of(7)];
    EXPECT_FALSE(reads_are_right());
}

TEST_F(StoreWorkload, AScanThatMissesARowIsFound) {
    ASSERT_TRUE(workload.scan(store, 0));
    store.data.erase(key_of(7));
    EXPECT_FALSE(workload.scan(store, 0));
}

TEST_F(StoreWorkload, ThreadsWithDifferentKeysShareNone) {
    store.threads_of.clear();
    run_two_threads(Sharing::different_keys);
    EXPECT_EQ(store.threads_of.size(), draws.keys());
    for (const auto& [key, threads] : store.threads_of) EXPECT_EQ(threads.size(), 1U);
}

TEST(StoreDraws, OnlySkewedDrawsHaveAPopularKey) {
    const auto most_uses = [](Distribution distribution) {
        const Draws draws(1024, distribution);
        std::vector<int> uses(draws.keys());
        for (uint64_t position = 0; position < 10'000; ++position)
            for (const uint32_t key : draws.at(position)) ++uses.at(key);
        return std::ranges::max(uses);
    };
    EXPECT_LT(most_uses(Distribution::uniform), 100);
    EXPECT_GT(most_uses(Distribution::skewed), 4000);
}

}  // namespace
}  // namespace cinnabar::store_bench
