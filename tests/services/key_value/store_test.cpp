// The calls of KeyValueStore.
#include <sys/wait.h>

#include <thread>

#include "node/operator/metric_families.hpp"
#include "store_fixture.hpp"

namespace cinnabar::services_test {
namespace {

using namespace std::string_literals;

class Calls : public StoreTest {
  protected:
    void commit_letters() { commit({{"a", "1"}, {"c", "2"}, {"e", "3"}, {"g", "4"}, {"i", "5"}}); }
    // Returns those of the letters a to j that are locked.
    std::string locked_letters() {
        std::string letters;
        for (char letter = 'a'; letter <= 'j'; ++letter)
            if (is_locked({&letter, 1})) letters += letter;
        return letters;
    }
};
INSTANTIATE_TEST_SUITE_P(KeyValue, Calls, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

TEST_P(Calls, AnEmptyKeyOrValueIsNotAMissingOne) {
    commit({{"", "no key"}, {"empty", ""}, {"gone", "x"}});
    Transaction transaction = node_->begin();
    must(store_->erase(transaction.tid(), "gone"));
    must(store_->erase(transaction.tid(), "never"));
    EXPECT_EQ(must(store_->get(transaction.tid(), "gone")), std::nullopt);
    EXPECT_EQ(must(store_->get(transaction.tid(), "empty")), "");
    must(transaction.commit());
    reopen();
    EXPECT_EQ(present(), (Rows{{"", "no key"}, {"empty", ""}}));
    EXPECT_EQ(must(store_->snapshot()).get("empty"), "");
}

TEST_P(Calls, BoundsHoldForOwnWritesInBothDirections) {
    commit({{"a\xff", "1"}, {"b", "2"}, {"\xff\xff", "3"}});
    const Transaction transaction = node_->begin();
    for (const std::string& key : {"`"s, "a"s, "a\xff\xff"s, "b\0"s})
        must(store_->put(transaction.tid(), key, "own"));
    Rows rows{{"a", "own"}, {"a\xff", "1"}, {"a\xff\xff", "own"}};
    EXPECT_EQ(must(store_->scan(transaction.tid(), KeyRange::with_prefix("a"))), rows);
    std::ranges::reverse(rows);
    EXPECT_EQ(must(store_->scan(transaction.tid(), {"a", "b"}, {.reverse = true})), rows);
    EXPECT_EQ(must(store_->scan(transaction.tid(), KeyRange::with_prefix("\xff"), {1, true})),
              (Rows{{"\xff\xff", "3"}}));
    EXPECT_EQ(must(store_->scan(transaction.tid(), {"b", "b"})), Rows{});
    EXPECT_EQ(code_of(store_->scan(transaction.tid(), {"b", "a"})), Errc::invalid_argument);
    EXPECT_EQ(rows_of(must(store_->snapshot()), {"c", "a"}, {.reverse = true}), Rows{});
}

TEST_P(Calls, AScanLocksOnlyWhatItHasCovered) {
    commit_letters();
    const auto locked_by = [&](const KeyRange& keys, const ScanOptions& options) {
        const Transaction transaction = node_->begin();
        must(store_->scan(transaction.tid(), keys, options));
        return locked_letters();
    };
    EXPECT_EQ(locked_by({"b", std::nullopt}, {.limit = 2}), "bcde");
    EXPECT_EQ(locked_by({"", "i"}, {.limit = 2, .reverse = true}), "efgh");
    EXPECT_EQ(locked_by({"f", std::nullopt}, {.limit = 3}), "fghij");
    EXPECT_EQ(locked_by({"b", "f"}, {}), "bcde");
    EXPECT_EQ(locked_by(KeyRange::all(), {.limit = 0}), "");

    const Transaction stopping = node_->begin();
    must(store_->scan(stopping.tid(), KeyRange::all(), [](auto key, auto) { return key < "e"; }));
    EXPECT_EQ(locked_letters(), "abcde");
}

TEST_P(Calls, AScanLooksFurtherIfItsRowsWereErasedWhileItWaited) {
    commit_letters();
    Transaction eraser = node_->begin();
    for (const char* key : {"a", "c"}) must(store_->erase(eraser.tid(), key));
    const Transaction reader = node_->begin();
    Later<Rows> rows;
    must(store_->scan_async(reader.tid(), KeyRange::all(), {.limit = 2}, rows.done()));
    EXPECT_FALSE(rows.is_ready());
    must(eraser.commit());
    EXPECT_EQ(must(rows.get()), (Rows{{"e", "3"}, {"g", "4"}}));
    EXPECT_EQ(locked_letters(), "abcdefg");
}

TEST_P(Calls, AScanDoesNotSeeWhatItsFunctionWrites) {
    Rows before;
    for (int i = 1000; i < 1700; ++i) before.emplace_back(std::to_string(i), "old");
    commit(before);
    Transaction transaction = node_->begin();
    Rows seen;
    must(store_->scan(transaction.tid(), KeyRange::all(), [&](auto key, auto value) {
        must(store_->put(transaction.tid(), "copy of " + std::string(key), value));
        must(store_->put(transaction.tid(), "1699", "new"));
        return adding_to(seen)(key, value);
    }));
    EXPECT_EQ(seen, before);
    must(transaction.commit());
    EXPECT_EQ(store_->counters().rows, 1400U);
}

TEST_P(Calls, ACancelledCallLeavesItsTransactionUsable) {
    commit_letters();
    Transaction holder = node_->begin(), waiter = node_->begin();
    must(store_->put(holder.tid(), "c", "held"));
    Later<Value> value;
    Later<Rows> rows;
    Later<void> written;
    must(store_->get_async(waiter.tid(), "c", value.done())).cancel();
    EXPECT_EQ(code_of(value.get()), Errc::cancelled);
    must(store_->scan_async(waiter.tid(), KeyRange::all(), {.limit = 3}, rows.done())).cancel();
    EXPECT_EQ(code_of(rows.get()), Errc::cancelled);
    must(store_->erase_async(waiter.tid(), "c", written.done())).cancel();
    EXPECT_EQ(code_of(written.get()), Errc::cancelled);
    holder.abort();
    EXPECT_EQ(must(store_->get(waiter.tid(), "c")), "2");
    must(waiter.commit());
    EXPECT_EQ(code_of(store_->scan(waiter.tid(), "c", {.limit = 0})), Errc::not_found);
    EXPECT_EQ(code_of(store_->get_async(waiter.tid(), "c", value.done())), Errc::not_found);
}

TEST_P(Calls, TheLimitsOfKeysAndValuesAreExact) {
    const std::string key(KeyValueStore::kKeyBytesMax, 'k');
    Transaction transaction = node_->begin();
    const Result<void> refused = store_->put(transaction.tid(), key + "k", "");
    ASSERT_EQ(code_of(refused), Errc::record_too_large);
    EXPECT_PRED2(contains, refused.error().message, "the limit is 65536 bytes");
    EXPECT_EQ(code_of(store_->get(transaction.tid(), key + "k")), Errc::record_too_large);
    const std::string value(KeyValueStore::kValueBytesMax + 1, 'v');
    EXPECT_EQ(code_of(store_->put(transaction.tid(), "k", value)), Errc::record_too_large);
    must(store_->put(transaction.tid(), key, "longest"));
    must(transaction.commit());
    reopen();
    EXPECT_EQ(present(), (Rows{{key, "longest"}}));
}

TEST_P(Calls, ASnapshotNeitherWaitsForAWriterNorStopsOne) {
    commit_letters();
    Transaction writer = node_->begin();
    must(store_->put(writer.tid(), "i", "changed"));
    KeyValueStore::Snapshot snapshot = must(store_->snapshot());
    const KeyValueStore::Snapshot copy = snapshot;
    Rows seen;
    snapshot.scan(KeyRange::all(), [&](auto key, auto value) {
        if (key == "a") must(writer.commit().and_then([&] { return snapshot.renew(); }));
        return adding_to(seen)(key, value);
    });
    EXPECT_EQ(seen.back().second, "5");
    EXPECT_EQ(copy.get("i"), "5");
    EXPECT_EQ(snapshot.get("i"), "changed");
}

TEST_P(Calls, ASnapshotOutlivesItsStoreButCannotPrecedeTheNode) {
    commit({{"a", "1"}});
    KeyValueStore::Snapshot snapshot = must(store_->snapshot());
    commit({{"a", "2"}});
    node_.reset();
    store_.emplace("store");
    EXPECT_EQ(code_of(store_->snapshot()), Errc::failed);
    EXPECT_EQ(snapshot.get("a"), "1");
    must(snapshot.renew());
    EXPECT_EQ(snapshot.get("a"), "2");
}

TEST_P(Calls, AChildReadsAnOldSnapshotAndGetsNoNewOne) {
    commit({{"a", "1"}});
    std::optional snapshot = must(store_->snapshot());
    const pid_t child = ::fork();
    if (child == 0) {
        const bool is_right = snapshot->get("a") == "1" &&
                              code_of(snapshot->renew()) == Errc::forked &&
                              code_of(store_->snapshot()) == Errc::forked;
        snapshot.reset();
        ::_exit(is_right ? 0 : 1);
    }
    int status = -1;
    ::waitpid(child, &status, 0);
    EXPECT_EQ(status, 0);
}

TEST_P(Calls, TheMetricsShowRowsBytesAndTheOldestSnapshot) {
    commit_letters();
    KeyValueStore::Snapshot forgotten = must(store_->snapshot());
    ASSERT_TRUE(soon([&] { return store_->counters().oldest_snapshot > milliseconds(1000); }));
    std::optional young = must(store_->snapshot());
    const std::string text = node::metrics_as_text(*node_);
    for (const char* line : {"rows{store=\"store\"} 5\n", "bytes{store=\"store\"} 10\n",
                             "snapshots{store=\"store\"} 2\n", "snapshot_oldest_seconds{store="})
        EXPECT_PRED2(contains, text, "cinnabar_store_"s + line);
    const milliseconds age = node_->counters().stores.at("store").oldest_snapshot;
    EXPECT_GT(age, milliseconds(1000));
    young.reset();
    const auto before = std::chrono::steady_clock::now();
    must(forgotten.renew());
    const milliseconds renewed_age = store_->counters().oldest_snapshot;
    EXPECT_LE(renewed_age, std::chrono::steady_clock::now() - before + milliseconds(100));
}

TEST_P(Calls, ItRunsForEverInASmallPool) {
    for (int i = 0; i < 3000; ++i) commit({{std::to_string(i % 50), std::string(10'000, char(i))}});
    const Rows rows = present();
    EXPECT_EQ(rows.size(), 50U);
    EXPECT_EQ(recovered(as_killed()), rows);
}

}  // namespace
}  // namespace cinnabar::services_test
