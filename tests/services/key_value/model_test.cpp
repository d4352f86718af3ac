// KeyValueStore against a model, over aborts, snapshots, checkpoints and restarts.
#include <list>
#include <thread>

#include "store_fixture.hpp"

namespace cinnabar::services_test {
namespace {

class StoreModel : public StoreTest {
  protected:
    static constexpr uint64_t kSpread = 1500;

    void write(const Tid& tid, Data& own, bool is_async) {
        const std::string key = random_key(random_, kSpread);
        const std::string value(random_() % 50 == 0 ? 3000 : random_() % 4,
                                char('a' + random_() % 26));
        const bool erases = random_() % 3 == 0;
        erases ? void(own.erase(key)) : void(own[key] = value);
        if (!is_async) return must(erases ? store_->erase(tid, key) : store_->put(tid, key, value));
        Later<void> written;
        must(erases ? store_->erase_async(tid, key, written.done())
                    : store_->put_async(tid, key, value, written.done()));
        must(written.get());
    }
    Value get(const Tid& tid, const std::string& key, LockMode mode, bool is_async) {
        if (!is_async) return must(store_->get(tid, key, mode));
        Later<Value> value;
        must(store_->get_async(tid, key, mode, value.done()));
        return must(value.get());
    }
    Rows scan(const Tid& tid, const KeyRange& keys, const ScanOptions& options) {
        if (random_() % 3 == 0) return must(store_->scan(tid, keys, options));
        Rows rows;
        Later<Rows> later;
        if (random_() % 2 == 0)
            return must(store_->scan(tid, keys, adding_to(rows), options)), rows;
        must(store_->scan_async(tid, keys, options, later.done()));
        return must(later.get());
    }
    ScanOptions random_options() {
        return {random_() % 2 == 0 ? std::optional<size_t>(random_() % 20) : std::nullopt,
                random_() % 2 == 0, random_() % 2 == 0 ? LockMode::shared : LockMode::exclusive};
    }
    void random_call(const Tid& tid, Data& own) {
        const uint64_t choice = random_() % 100;
        const ScanOptions options = random_options();
        if (choice < 70) {
            write(tid, own, choice % 4 == 0);
        } else if (choice < 85) {
            const std::string key = random_key(random_, kSpread);
            ASSERT_EQ(get(tid, key, options.mode, choice % 2 == 0),
                      own.contains(key) ? Value(own[key]) : Value());
        } else if (choice < 99) {
            const KeyRange keys = random_range(random_, kSpread);
            ASSERT_EQ(scan(tid, keys, options), rows_of(own, keys, options));
        } else {
            must(store_->write_checkpoint());
        }
    }

    Random random_{printed_seed()};
};
INSTANTIATE_TEST_SUITE_P(KeyValue, StoreModel,
                         testing::Values(log_test::kCacheLine, log_test::kPage),
                         log_test::medium_name);

// The commits are not waited for, so on a disk the next transaction reads early ones.
TEST_P(StoreModel, OneClientSeesWhatAMapWouldShow) {
    Data model;
    std::list<std::pair<KeyValueStore::Snapshot, Data>> kept;
    std::vector<Later<void>> commits;
    for (int step = 0; step < (is_full_suite() ? 5000 : 400); ++step) {
        Transaction transaction = node_->begin();
        Data own = model;
        for (uint64_t calls = random_() % (step % 20 == 0 ? 100 : 8); calls > 0; --calls)
            ASSERT_NO_FATAL_FAILURE(random_call(transaction.tid(), own));
        if (random_() % 5 != 0) {
            must(transaction.commit_async(commits.emplace_back().done()));
            model = std::move(own);
        }
        if (random_() % 6 != 0) continue;
        for (const Later<void>& one : std::exchange(commits, {})) must(one.get());
        if (random_() % 8 == 0) {
            ASSERT_EQ(recovered(as_killed()), rows_of(model));
            transaction.abort();
            reopen();
        }
        kept.emplace_back(must(store_->snapshot()), model);
        ASSERT_EQ(store_->counters().rows, model.size());
        for (const auto& [snapshot, then] : kept) {
            const KeyRange keys = random_range(random_, kSpread);
            const ScanOptions options = random_options();
            ASSERT_EQ(rows_of(snapshot, keys, options), rows_of(then, keys, options));
        }
        if (kept.size() > 3)
            kept.erase(std::next(kept.begin(), static_cast<long>(random_() % kept.size())));
    }
}

// Tokens move between keys that come and go. A phantom or a lost update would change their number.
TEST_P(StoreModel, ConcurrentClientsKeepAnInvariant) {
    constexpr size_t kTokens = 12;
    for (size_t i = 0; i < kTokens; ++i) commit({{"t/" + std::to_string(i), ""}});
    commit({{"moves", "0"}});
    const KeyRange tokens = KeyRange::with_prefix("t/");
    const auto move_token = [&](const Tid& tid, Random& random) -> Result<void> {
        const auto first = store_->scan(tid, tokens, {1, random() % 2 == 0, LockMode::exclusive});
        if (!first) return fail(first.error());
        const std::string to = "t/" + std::to_string(random() % 40);
        const auto taken = store_->get(tid, to, LockMode::exclusive);
        if (!taken || *taken) return taken.map([](const auto&) {});
        return store_->erase(tid, first->at(0).first).and_then([&] {
            return store_->put(tid, to, "");
        });
    };
    const auto count_move = [&](const Tid& tid, int& moves) {
        return store_->get(tid, "moves", LockMode::exclusive).and_then([&](const Value& old) {
            return store_->put(tid, "moves", std::to_string(moves = std::stoi(old.value()) + 1));
        });
    };
    const auto client = [&](uint64_t seed) {
        Random random(seed);
        KeyValueStore::Snapshot snapshot = must(store_->snapshot());
        for (int i = 0; i < 100; ++i) {
            int moves = 0;
            must(run_transaction(*node_, [&](const Tid& tid) {
                return move_token(tid, random).and_then([&] { return count_move(tid, moves); });
            }));
            must(snapshot.renew());
            ASSERT_GE(std::stoi(std::string(snapshot.get("moves").value())), moves);
            ASSERT_EQ(rows_of(snapshot, tokens).size(), kTokens);
            Rows rows;
            must(run_transaction(*node_, [&](const Tid& tid) {
                rows.clear();
                return store_->scan(tid, tokens, adding_to(rows), {.reverse = i % 2 == 0});
            }));
            ASSERT_EQ(rows.size(), kTokens);
            if (random() % 25 == 0) must(store_->write_checkpoint());
        }
    };
    {
        std::vector<std::jthread> clients;
        clients.reserve(4);
        for (int i = 0; i < 4; ++i) clients.emplace_back(client, random_());
    }
    const Rows last = present();
    EXPECT_EQ(last.front(), (Rows::value_type{"moves", "400"}));
    reopen();
    EXPECT_EQ(present(), last);
}

}  // namespace
}  // namespace cinnabar::services_test
