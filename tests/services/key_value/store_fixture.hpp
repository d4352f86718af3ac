// What the tests of KeyValueStore share.
#pragma once

#include <cstdio>
#include <random>

#include "../fixture.hpp"
#include "cinnabar/key_value_store.hpp"
#include "cinnabar/retry.hpp"
#include "services/key_value/cursors.hpp"

namespace cinnabar::services_test {

using Rows = KeyValueStore::Rows;
using Value = KeyValueStore::Value;
using Random = std::mt19937_64;

inline uint64_t printed_seed() {
    const uint64_t seed = number_from("CINNABAR_SEED", std::random_device()());
    std::printf("CINNABAR_SEED=%lu\n", seed);
    return seed;
}

// The keys share long prefixes, differ by trailing zeros, and have the highest and lowest bytes.
inline std::string random_key(Random& random, uint64_t spread) {
    const uint64_t number = random() % spread;
    std::string key(number % 4 == 0 ? 0 : number % 4 == 1 ? 7 : 19, 'p');
    for (uint64_t rest = number / 4; rest > 0; rest = (rest - 1) / 5)
        key += "\0a\x7f\x80\xff"[(rest - 1) % 5];
    return key;
}

inline KeyRange random_range(Random& random, uint64_t spread) {
    std::string begin = random_key(random, spread), end = random_key(random, spread);
    if (end < begin) begin.swap(end);
    switch (random() % 5) {
        case 0: return KeyRange::all();
        case 1: return KeyRange::with_prefix(begin);
        case 2: return {begin, std::nullopt};
        default: return {begin, end};
    }
}

inline Rows rows_of(const Data& model, const KeyRange& keys = KeyRange::all(),
                    const ScanOptions& options = {}) {
    Rows rows(model.lower_bound(keys.begin), keys.end ? model.lower_bound(*keys.end) : model.end());
    if (options.reverse) std::ranges::reverse(rows);
    rows.resize(std::min(rows.size(), options.limit.value_or(SIZE_MAX)));
    return rows;
}

inline Rows rows_of(const services::TreeNode* root, const KeyRange& keys = KeyRange::all(),
                    bool is_reverse = false) {
    Rows rows;
    for (services::TreeCursor cursor(root, keys, is_reverse); cursor.row(); cursor.advance())
        rows.emplace_back(cursor.row()->key(), cursor.row()->value());
    return rows;
}

inline KeyValueStore::Visit adding_to(Rows& rows) {
    return [&rows](std::string_view key, std::string_view value) {
        rows.emplace_back(key, value);
        return true;
    };
}

inline Rows rows_of(const KeyValueStore::Snapshot& snapshot, const KeyRange& keys = KeyRange::all(),
                    const ScanOptions& options = {}) {
    Rows rows;
    snapshot.scan(keys, adding_to(rows), options);
    return rows;
}

// Receives the result of a call that ends in _async.
template <class T>
class Later {
  public:
    std::function<void(Result<T>)> done() {
        return [promise = promise_](Result<T> result) { promise->set_value(std::move(result)); };
    }
    bool is_ready(milliseconds patience = {}) const {
        return future_.wait_for(patience) == std::future_status::ready;
    }
    Result<T> get() const { return future_.get(); }

  private:
    std::shared_ptr<std::promise<Result<T>>> promise_ = std::make_shared<std::promise<Result<T>>>();
    std::shared_future<Result<T>> future_ = promise_->get_future();
};

class StoreTest : public node_test::NodeTest {
  protected:
    void SetUp() override {
        NodeTest::SetUp();
        reopen();
    }
    void TearDown() override {
        node_.reset();
        EXPECT_EQ(alarms_, "");
        NodeTest::TearDown();
    }

    void reopen() {
        node_.reset();
        store_.emplace("store");
        node_ = open_node({&*store_}, path_);
    }
    void commit(const Rows& rows) {
        Transaction transaction = node_->begin();
        for (const auto& [key, value] : rows) must(store_->put(transaction.tid(), key, value));
        must(transaction.commit());
    }
    Rows present() { return rows_of(must(store_->snapshot())); }
    Rows recovered(const std::filesystem::path& path) {
        KeyValueStore store("store");
        open_node({&store}, path);
        return rows_of(must(store.snapshot()));
    }
    // Whether a write of the key would have to wait.
    bool is_locked(std::string_view key) {
        const Transaction other = node_->begin();
        Later<void> locked;
        must(store_->lock_async(other.tid(), key, LockMode::exclusive, locked.done()));
        return !locked.is_ready();
    }

    std::optional<KeyValueStore> store_;
    std::unique_ptr<Node> node_;
};

}  // namespace cinnabar::services_test
