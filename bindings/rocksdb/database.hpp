// A database that is open for writing, and its pool. Any thread may call any method.
//
// The placeholders are the list of live WAL files. A token in CURRENT ties the database to the
// pool. It changes at each open and close, so an old copy of either is refused. The rules are:
//   1. The pool accepts a token before CURRENT has it, and the old one until CURRENT is durable.
//   2. CURRENT has a token before the first placeholder exists, and until the last is replaced.
//   3. A placeholder is durable before its WAL is written, and durably gone before the release.
#pragma once

#include <memory>

#include "wal_pool.hpp"

namespace cinnabar::rocks {

class Database {
  public:
    // Locks the pool. It creates one if the database has none.
    Database(const PoolOptions& options, const Path& folder);

    const Path& folder() const { return folder_; }
    const std::shared_ptr<WalPool>& pool() const { return pool_; }

    // Returns nothing if the pool is full. The caller then makes an ordinary file, so that RocksDB
    // can flush and delete the older ones.
    std::optional<Placeholder> create_wal(const Path& file);
    // The caller has removed the placeholder.
    void release_wal(const Path& file, const Placeholder& wal);
    // Changes the token, so that a copy of the pool from this run is refused.
    void close();
    // CURRENT is about to be deleted. The placeholders become ordinary files, which a restore may
    // keep, and another database may take the pool.
    void disown();
    // Replaces the placeholders by ordinary files, and gives the pool up. Returns their sizes.
    std::map<Path, uint64_t> export_wals(const Path& wal_folder);

  private:
    void claim(const Path& wal_folder);
    void set_token(uint64_t token);

    const Path pool_path_, folder_, current_;
    std::shared_ptr<WalPool> pool_;
    std::mutex mutex_;  // It guards the members below.
    uint64_t token_;
    Owner owner_;
    bool is_claimed_ = false;
};

// Writes the content of the placeholder `from` to an ordinary file, durably. Returns its size.
uint64_t copy_out(WalPool& pool, const Placeholder& wal, const Path& from, const Path& to);

struct Exported {
    std::map<Path, uint64_t> sizes;
    std::optional<Error> corruption;  // The writes from there on are lost.
};
// Moves a closed database off its pool. It can be repeated after a crash. With `salvage`, a corrupt
// pool is exported up to the corruption, and is left unchanged.
Exported export_database(const Path& pool, const Path& folder, const Path& wal_folder,
                         bool salvage);

}  // namespace cinnabar::rocks
