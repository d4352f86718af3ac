// What the benchmark on a disk compares. Each contender keeps its files at or under `path`, uses
// its default options unless it says otherwise, and returns durable operations per second.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>

#include "harness/run.hpp"
#include "harness/throughput.hpp"

namespace cinnabar::disk_bench {

using bench::Case;

inline constexpr uint64_t kSliceNs = 100'000'000;

struct Load {
    size_t record_bytes = 256;
    unsigned threads = 1;
    // 0: each operation blocks. Otherwise one thread keeps so many of them in flight.
    unsigned in_flight = 0;

    // A slice fills at most half of a default pool.
    uint64_t operations_max() const { return (uint64_t{28} << 20) / (record_bytes + 192); }
    template <class Operation>
    double measure(const Operation& operation) const {
        return bench::measure_throughput(
            threads, kSliceNs, [&](unsigned) { operation(); }, operations_max());
    }
};

// Forced appends to one stream.
Case open_stream(const std::string& path, const Load& load);
// Transactions in which one participant logs one record.
Case open_journal(const std::string& path, const Load& load);
// Transactions that each lock and write one key of a LoggedState.
Case open_table(const std::string& path, const Load& load);
// Synced puts. With `recycles`, RocksDB overwrites old WAL files.
Case open_rocksdb(const std::string& path, const Load& load, bool recycles);
// log_put with DB_FLUSH, in an environment that has only a log.
Case open_berkeley(const std::string& path, const Load& load);

}  // namespace cinnabar::disk_bench
