// What the benchmark needs of a transactional key-value store.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "cinnabar/result.hpp"

namespace cinnabar::store_bench {

inline constexpr unsigned kThreadsMax = 32;

// Where a store keeps its files. A store that finds files there recovers from them.
struct Site {
    std::string directory;
    bool is_tmpfs = false;    // A pool then emulates persistent memory.
    uint64_t pool_bytes = 0;  // The size of a new pool, which is over three times that of the rows.
};

// Concurrent callers pass different `thread`s below kThreadsMax. Each call is one transaction. It
// is durable at return, and is retried if it loses a conflict.
class Store {
  public:
    using Visit = std::function<void(std::string_view key, std::string_view value)>;
    using Change = std::function<void(std::string& value)>;

    virtual ~Store() = default;

    // Gives each key the value.
    virtual Result<void> put(unsigned thread, std::span<const std::string> keys,
                             const std::string& value) = 0;
    // Reads a key that exists, and writes the changed value.
    virtual Result<void> update(unsigned thread, const std::string& key, const Change& change) = 0;
    // Copies the latest value of a key that exists, in the store's cheapest way.
    virtual Result<void> get(unsigned thread, const std::string& key, std::string& value) = 0;
    // Visits all rows as they are at one moment, in the store's cheapest way.
    virtual Result<void> scan(unsigned thread, const Visit& visit) = 0;

    // Moves what has been logged into the store's checkpoint or main files.
    virtual Result<void> checkpoint() { return {}; }
    // For a store that saves its whole state, returns a number that changes after each checkpoint.
    virtual std::optional<uint64_t> last_checkpoint() { return std::nullopt; }
};

using OpenStore = Result<std::unique_ptr<Store>> (*)(const Site&);

Result<std::unique_ptr<Store>> open_key_value_store(const Site& site);
Result<std::unique_ptr<Store>> open_map_store(const Site& site);

// These exist only if the build has found their libraries.
Result<std::unique_ptr<Store>> open_rocksdb(const Site& site);
Result<std::unique_ptr<Store>> open_optimistic_rocksdb(const Site& site);
Result<std::unique_ptr<Store>> open_lmdb(const Site& site);
Result<std::unique_ptr<Store>> open_sqlite(const Site& site);
std::string rocksdb_version();
std::string lmdb_version();
std::string sqlite_version();

}  // namespace cinnabar::store_bench
