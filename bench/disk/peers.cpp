// The synced writes of RocksDB and Berkeley DB.
#include <db.h>
#include <rocksdb/db.h>

#include <atomic>
#include <filesystem>
#include <memory>

#include "disk/contenders.hpp"

namespace cinnabar::disk_bench {

namespace {

void check(const rocksdb::Status& status) {
    if (!status.ok()) throw_error(Errc::io, "RocksDB: " + status.ToString());
}

void check_berkeley(int code) {
    if (code != 0) throw_error(Errc::io, std::string("Berkeley DB: ") + ::db_strerror(code));
}

// RocksDB reuses a WAL file only after a flush, and only as far as it was written.
void leave_files_to_recycle(rocksdb::DB& db, const rocksdb::Options& options) {
    const std::string filler(options.write_buffer_size / 64, 'f');
    for (size_t file = 0; file <= options.recycle_log_file_num; ++file) {
        for (int i = 0; i < 60; ++i) check(db.Put({}, "filler", filler));
        check(db.SyncWAL());
        check(db.Flush({}));
    }
}

}  // namespace

Case open_rocksdb(const std::string& path, const Load& load, bool recycles) {
    rocksdb::Options options;
    options.create_if_missing = true;
    if (recycles) {
        options.recycle_log_file_num = 2;
        // Before version 9.1, the other modes silently turn recycling off.
        options.wal_recovery_mode = rocksdb::WALRecoveryMode::kSkipAnyCorruptedRecords;
    }
#if ROCKSDB_MAJOR >= 10
    std::unique_ptr<rocksdb::DB> opened;
#else
    rocksdb::DB* opened = nullptr;
#endif
    check(rocksdb::DB::Open(options, path, &opened));
    const std::shared_ptr<rocksdb::DB> db(std::exchange(opened, nullptr));
    if (recycles) leave_files_to_recycle(*db, options);
    const auto keys = std::make_shared<std::atomic<uint64_t>>(0);
    const auto slice = [db, keys, load, value = std::string(load.record_bytes, 'r')] {
        rocksdb::WriteOptions synced;
        synced.sync = true;
        return load.measure([&] {
            // Ascending keys are the memtable's cheapest case.
            const uint64_t key = __builtin_bswap64(keys->fetch_add(1));
            check(db->Put(synced, {reinterpret_cast<const char*>(&key), sizeof key}, value));
        });
    };
    return {recycles ? "rocksdb_recycling" : "rocksdb", slice};
}

Case open_berkeley(const std::string& path, const Load& load) {
    std::filesystem::create_directory(path);
    DB_ENV* created = nullptr;
    check_berkeley(::db_env_create(&created, 0));
    const std::shared_ptr<DB_ENV> env(created, [](DB_ENV* open) { open->close(open, 0); });
    check_berkeley(
        env->open(created, path.c_str(), DB_CREATE | DB_INIT_LOG | DB_PRIVATE | DB_THREAD, 0600));
    const auto slice = [env, load, value = std::string(load.record_bytes, 'r')]() mutable {
        return load.measure([&] {
            DBT record = {};
            record.data = value.data();
            record.size = static_cast<uint32_t>(value.size());
            DB_LSN lsn = {};
            check_berkeley(env->log_put(env.get(), &lsn, &record, DB_FLUSH));
        });
    };
    return {"berkeley", slice};
}

}  // namespace cinnabar::disk_bench
