// The synced writes of RocksDB and Berkeley DB.
#include <db.h>
#include <rocksdb/db.h>

#include <atomic>
#include <filesystem>
#include <memory>

#include "disk/contenders.hpp"
#include "force/throughput.hpp"

namespace cinnabar::disk_bench {

namespace {

Result<void> result_of(const rocksdb::Status& status) {
    if (status.ok()) return {};
    return fail(Errc::io, "RocksDB: " + status.ToString());
}

Result<void> berkeley_result(int code) {
    if (code == 0) return {};
    return fail(Errc::io, std::string("Berkeley DB: ") + ::db_strerror(code));
}

// RocksDB reuses a WAL file only after a flush, and only as far as it was written.
Result<void> leave_files_to_recycle(rocksdb::DB& db, const rocksdb::Options& options) {
    const std::string filler(options.write_buffer_size / 64, 'f');
    for (size_t file = 0; file <= options.recycle_log_file_num; ++file) {
        for (int i = 0; i < 60; ++i)
            if (auto put = result_of(db.Put({}, "filler", filler)); !put) return put;
        if (auto done = result_of(db.SyncWAL()).and_then([&] { return result_of(db.Flush({})); });
            !done)
            return done;
    }
    return {};
}

}  // namespace

Result<Contender> open_rocksdb(const std::string& path, const Load& load, bool recycles) {
    rocksdb::Options options;
    options.create_if_missing = true;
    if (recycles) {
        options.recycle_log_file_num = 2;
        // Before version 9.1, the other modes silently turn recycling off.
        options.wal_recovery_mode = rocksdb::WALRecoveryMode::kSkipAnyCorruptedRecords;
    }
    rocksdb::DB* opened = nullptr;
    if (auto ok = result_of(rocksdb::DB::Open(options, path, &opened)); !ok)
        return fail(ok.error());
    const std::shared_ptr<rocksdb::DB> db(opened);
    if (recycles)
        if (auto ok = leave_files_to_recycle(*db, options); !ok) return fail(ok.error());
    const auto keys = std::make_shared<std::atomic<uint64_t>>(0);
    const auto slice = [db, keys, load, value = std::string(load.record_bytes, 'r')] {
        rocksdb::WriteOptions synced;
        synced.sync = true;
        return bench::measure_throughput(
            load.threads, kSliceNs, load.operations_max(), [&](unsigned) {
                // Ascending keys are the memtable's cheapest case.
                const uint64_t key = __builtin_bswap64(keys->fetch_add(1));
                return result_of(
                    db->Put(synced, {reinterpret_cast<const char*>(&key), sizeof key}, value));
            });
    };
    return Contender{recycles ? "rocksdb_recycling" : "rocksdb", slice};
}

Result<Contender> open_berkeley(const std::string& path, const Load& load) {
    std::error_code ignored;  // The open reports a missing folder.
    std::filesystem::create_directory(path, ignored);
    DB_ENV* created = nullptr;
    if (auto ok = berkeley_result(::db_env_create(&created, 0)); !ok) return fail(ok.error());
    const std::shared_ptr<DB_ENV> env(created, [](DB_ENV* open) { open->close(open, 0); });
    constexpr uint32_t kFlags = DB_CREATE | DB_INIT_LOG | DB_PRIVATE | DB_THREAD;
    if (auto ok = berkeley_result(env->open(created, path.c_str(), kFlags, 0600)); !ok)
        return fail(ok.error());
    const auto slice = [env, load, value = std::string(load.record_bytes, 'r')]() mutable {
        return bench::measure_throughput(
            load.threads, kSliceNs, load.operations_max(), [&](unsigned) {
                DBT record = {};
                record.data = value.data();
                record.size = static_cast<uint32_t>(value.size());
                DB_LSN lsn = {};
                return berkeley_result(env->log_put(env.get(), &lsn, &record, DB_FLUSH));
            });
    };
    return Contender{"berkeley", slice};
}

}  // namespace cinnabar::disk_bench
