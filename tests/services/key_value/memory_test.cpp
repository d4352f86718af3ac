// The memory of a KeyValueStore: how much it holds, and what a failed allocation does.
#include <malloc.h>

#include "log/failing_new.hpp"
#include "services/key_value/snapshot_tree.hpp"
#include "store_fixture.hpp"

namespace cinnabar::services_test {
namespace {

using services::SnapshotTree;

// glibc counts the blocks in a thread's cache as used.
constexpr size_t kCachedBytes = 64 << 10;

size_t heap_bytes() {
    return ::mallinfo2().uordblks;
}

void fill(SnapshotTree& tree, int rows, char value) {
    for (int i = 0; i < rows; ++i) tree.put(std::to_string(i), std::string(20, value));
}

TEST(TreeMemory, ErasesGiveItBack) {
    SnapshotTree tree;
    const size_t empty = heap_bytes();
    fill(tree, 100'000, 'a');
    const size_t full = heap_bytes() - empty;
    for (int i = 0; i < 100'000; ++i)
        if (i % 20 != 0) tree.erase(std::to_string(i));
    tree.check();
    EXPECT_LT(heap_bytes() - empty, full / 12);
    for (int i = 0; i < 100'000; i += 20) tree.erase(std::to_string(i));
    EXPECT_LT(heap_bytes(), empty + kCachedBytes);
}

TEST(TreeMemory, AForgottenSnapshotHoldsOneCopy) {
    SnapshotTree tree;
    const size_t empty = heap_bytes();
    fill(tree, 20'000, 'a');
    const size_t one_copy = heap_bytes() - empty;
    std::optional<SnapshotTree::Version> forgotten(tree);
    for (char value = 'b'; value < 'j'; ++value) {
        const SnapshotTree::Version passing(tree);
        fill(tree, 20'000, value);
    }
    EXPECT_LT(heap_bytes() - empty, 2 * one_copy + kCachedBytes);
    forgotten.reset();
    EXPECT_LT(heap_bytes() - empty, one_copy + kCachedBytes);
}

// Makes each allocation of the call fail in turn, and returns how many there were.
template <class Call, class Check>
size_t with_each_failure(const Call& call, const Check& after_failure) {
    for (size_t failing = 1;; ++failing) {
        allocations_until_failure = failing;
        try {
            call();
            if (std::exchange(allocations_until_failure, 0) != 0) return failing - 1;
        } catch (const std::bad_alloc&) {
            after_failure();
        }
    }
}

TEST(TreeMemory, AFailedAllocationChangesNoRow) {
    Random random(printed_seed());
    SnapshotTree tree;
    Data model;
    size_t failures = 0;
    for (int step = 0; step < 4000; ++step) {
        const std::string key = random_key(random, 3000);
        const bool erases = random() % 10 < (step < 3000 ? 1U : 8U);
        // Each attempt has a version of its own, so that it copies its whole path again.
        const auto change = [&] {
            const SnapshotTree::Version version(tree);
            erases ? tree.erase(key) : tree.put(key, "v");
        };
        failures += with_each_failure(change, [&] {
            if (step % 8 == 0) tree.check();
            ASSERT_EQ(tree.rows(), model.size());
            ASSERT_EQ(services::find_row(tree.root(), key) != nullptr, model.contains(key));
        });
        erases ? void(model.erase(key)) : void(model[key] = "v");
    }
    EXPECT_EQ(rows_of(tree.root()), rows_of(model));
    EXPECT_GT(failures, 8000U);
}

class StoreMemory : public StoreTest {};
INSTANTIATE_TEST_SUITE_P(KeyValue, StoreMemory,
                         testing::Values(log_test::kCacheLine, log_test::kPage),
                         log_test::medium_name);

TEST_P(StoreMemory, ATransactionIsWholeWhereverAnAllocationFails) {
    int round = 0;
    const auto transact = [&] {
        const std::string value = std::string(30, 'v') + std::to_string(++round);
        const KeyValueStore::Snapshot held = must(store_->snapshot());
        Transaction transaction = node_->begin();
        must(store_->put(transaction.tid(), "a", value));
        must(store_->scan(transaction.tid(), KeyRange::all(), {.limit = 5}));
        must(store_->put(transaction.tid(), "b", value));
        must(transaction.commit());
        const KeyValueStore::Snapshot after = must(store_->snapshot());
        ASSERT_TRUE(after.get("a") == value && after.get("b") == value);
    };
    const auto expect_whole = [&] {
        const KeyValueStore::Snapshot snapshot = must(store_->snapshot());
        EXPECT_EQ(snapshot.get("a"), snapshot.get("b"));
    };
    EXPECT_GT(with_each_failure(transact, expect_whole), 15U);
    EXPECT_EQ(recovered(as_killed()), present());
}

}  // namespace
}  // namespace cinnabar::services_test
