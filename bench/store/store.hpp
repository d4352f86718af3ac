// What the benchmark needs of a transactional key-value store.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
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
    uint64_t pool_bytes = 0;  // The size of a new pool.
};

class Store {
  public:
    using Visit = std::function<void(std::string_view key, std::string_view value)>;

    virtual ~Store() = default;

    // Gives each key the value in one transaction, which is durable at return. A transaction that
    // loses a conflict is retried. Concurrent callers pass different `thread`s below kThreadsMax.
    virtual Result<void> put(unsigned thread, std::span<const std::string> keys,
                             const std::string& value) = 0;
    // Visits all keys, in any order. No put() may be running.
    virtual Result<void> scan(const Visit& visit) = 0;
};

using OpenStore = Result<std::unique_ptr<Store>> (*)(const Site&);

// These exist only if the build has found their libraries.
Result<std::unique_ptr<Store>> open_rocksdb(const Site& site);
Result<std::unique_ptr<Store>> open_lmdb(const Site& site);
std::string rocksdb_version();
std::string lmdb_version();

}  // namespace cinnabar::store_bench
