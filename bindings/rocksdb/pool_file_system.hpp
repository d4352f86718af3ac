// The FileSystem that redirects a database's live WAL files to a pool. It passes all else through.
#pragma once

#include <rocksdb/file_system.h>

#include "wal_pool.hpp"

namespace cinnabar::rocks {

std::unique_ptr<rocksdb::FileSystem> new_pool_file_system(PoolOptions options);

}  // namespace cinnabar::rocks
