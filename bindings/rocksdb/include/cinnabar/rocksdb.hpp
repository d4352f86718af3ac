// RocksDB's write-ahead log in a cinnabar pool. guides/ROCKSDB.md has an example and the
// limits. This header needs only C++17 and RocksDB's own headers.
#pragma once

#include <rocksdb/env.h>
#include <rocksdb/status.h>

#include <memory>
#include <string>

namespace cinnabar {

// Makes an Env for Options::env. It keeps a database's live WAL files in the pool, and passes all
// else to the default Env. `uri` is "cinnabar://POOL", with any options after a question mark.
//
// Ownership. The Env must outlive the database. It serves one writable database at a time, and
// holds the pool's lock while that is open. From the first open on, a repair, a BackupEngine and
// DestroyDB need this Env too, and fail with another.
// Threads. Any thread may use it.
// Durability. As with ordinary files: a synced write survives a power failure, and any write the
// death of the process.
// Errors. InvalidArgument (the URI). This call touches no file. DB::Open creates or opens the pool,
// and fails with InvalidArgument (it is another database's, or from another backup), Corruption, or
// IOError (it is missing or in use). A write fails with NoSpace if the pool cannot grow. A program
// with another version of RocksDB exits with a message when it loads the library.
rocksdb::Status new_rocksdb_env(const std::string& uri, std::unique_ptr<rocksdb::Env>* env);

}  // namespace cinnabar
