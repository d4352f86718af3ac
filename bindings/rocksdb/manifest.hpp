// Reads from RocksDB's MANIFEST which WAL files have been flushed. RocksDB has no call for that.
#pragma once

#include <cstdint>

#include "plain_files.hpp"

namespace cinnabar::rocks {

// A repair replays every WAL file that it finds. The writes of a flushed one would replace newer
// values, because a compaction can reset their sequence numbers.
class FlushedWals {
  public:
    // Reads the MANIFEST that CURRENT names. Without CURRENT, all MANIFEST files must agree, since
    // one may be left from another database. A missing file and corrupt parts are ignored. It
    // throws `io` if a file cannot be read.
    explicit FlushedWals(const Path& database);

    // False if the file has no name, or if no MANIFEST says so.
    bool contains(const Path& wal) const;

  private:
    uint64_t first_live_ = 0;
};

}  // namespace cinnabar::rocks
