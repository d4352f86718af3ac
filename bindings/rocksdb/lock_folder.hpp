// Keeps RocksDB without the plugin from changing a database whose WAL is in a pool.
//
// A repair ignores CURRENT, and would drop the writes in the pool. Like an open for writing and
// DestroyDB, it first locks the file LOCK. So LOCK is a directory while the WAL is in a pool, and
// the file to lock is LOCK/LOCK.
#pragma once

#include "plain_files.hpp"

namespace cinnabar::rocks {

bool has_lock_folder(const Path& database);
// The file that the database's writer locks. RocksDB tells the locks of one process apart by their
// paths, so a path into the directory is canonical.
Path lock_file_of(const Path& database);
// Takes the lock that RocksDB holds on an open database, until the result is destroyed.
os::Descriptor lock_database(const Path& database);

// The caller has locked the file LOCK, which moves into the directory with its lock. It is durable
// at return.
void create_lock_folder(const Path& database);
// Does nothing if LOCK is no directory. The caller is about to release its lock, or has none.
void remove_lock_folder(const Path& database);

}  // namespace cinnabar::rocks
