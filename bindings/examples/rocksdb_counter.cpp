// Counts its runs in a RocksDB database whose write-ahead log is in a pool.
#include <rocksdb/db.h>

#include <cinnabar/rocksdb.hpp>
#include <cstdio>
#include <utility>

int main() {
    std::unique_ptr<rocksdb::Env> env;
    rocksdb::Status status = cinnabar::new_rocksdb_env("cinnabar://counter.pool", &env);
    rocksdb::Options options;
    options.env = env.get();
    options.create_if_missing = true;
#if ROCKSDB_MAJOR >= 10
    std::unique_ptr<rocksdb::DB> opened;
#else
    rocksdb::DB* opened = nullptr;
#endif
    if (status.ok()) status = rocksdb::DB::Open(options, "counter.db", &opened);
    const std::unique_ptr<rocksdb::DB> database(std::exchange(opened, nullptr));

    std::string runs;
    if (status.ok()) status = database->Get({}, "runs", &runs);
    rocksdb::WriteOptions synced;
    synced.sync = true;
    if (status.ok() || status.IsNotFound()) status = database->Put(synced, "runs", runs += '|');
    std::puts(status.ok() ? runs.c_str() : status.ToString().c_str());
    return status.ok() ? 0 : 1;
}
