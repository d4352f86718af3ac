// What the benchmark on a disk compares. Each contender keeps its files at or under `path`, uses
// its default options unless it says otherwise, and returns durable operations per second.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>

#include "store/rounds.hpp"

namespace cinnabar::disk_bench {

using store_bench::Contender;

inline constexpr uint64_t kSliceNs = 100'000'000;

struct Load {
    size_t record_bytes = 256;
    unsigned threads = 1;
    // 0: each operation blocks. Otherwise one thread keeps so many of them in flight.
    unsigned in_flight = 0;

    // A slice fills at most half of a default pool.
    uint64_t operations_max() const { return (uint64_t{28} << 20) / (record_bytes + 192); }
};

// Forced appends to one stream.
Result<Contender> open_stream(const std::string& path, const Load& load);
// Transactions in which one participant logs one record.
Result<Contender> open_journal(const std::string& path, const Load& load);
// Transactions that each lock and write one key of a LoggedState.
Result<Contender> open_table(const std::string& path, const Load& load);
// Synced puts. With `recycles`, RocksDB overwrites old WAL files.
Result<Contender> open_rocksdb(const std::string& path, const Load& load, bool recycles);
// log_put with DB_FLUSH, in an environment that has only a log.
Result<Contender> open_berkeley(const std::string& path, const Load& load);

}  // namespace cinnabar::disk_bench
