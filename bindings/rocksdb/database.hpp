// A database that is open for writing, and its pool. Any thread may call any method.
//
// The placeholders are the list of live WAL files. A token in CURRENT ties the database to the
// pool. It changes at each open and close, so an old copy of either is refused. The rules are:
//   1. The pool accepts a token before CURRENT has it, and the old one until CURRENT is durable.
//   2. CURRENT has a token before the first placeholder exists, and until the last is replaced.
//   3. A placeholder is durably gone before its WAL is released. The pool restores a lost one.
//   4. LOCK is a directory before a placeholder is created, and until CURRENT loses its token.
#pragma once

#include <memory>

#include "wal_pool.hpp"

namespace cinnabar::rocks {

class Database {
  public:
    // Locks the pool. It creates one if the database has none. Placeholders that another program
    // has deleted or damaged are written again. Release 0.2.0 stored no names, so its files get new
    // ones if `invents_names` is set and no WAL file is left.
    Database(const PoolOptions& options, const Path& folder, bool invents_names = false);

    const Path& folder() const { return folder_; }
    const std::shared_ptr<WalPool>& pool() const { return pool_; }

    // Returns nothing if the pool is full. The caller then makes an ordinary file, so that RocksDB
    // can flush and delete the older ones.
    std::optional<Placeholder> create_wal(const Path& file);
    // The caller has removed the placeholder.
    void release_wal(const Path& file, const Placeholder& wal);
    // Moves the WAL files that a repair must not replay to the folder `lost`, as plain files.
    void set_flushed_wals_aside();
    // The same for the files that only an older copy of the pool still has. Call it before a repair
    // removes the placeholders that show the pool's age, or the next open restores those files.
    void set_unlisted_wals_aside(const Path& wal_folder);
    // Changes the token, so that a copy of the pool from this run is refused.
    void close();
    // CURRENT is about to be deleted. The placeholders become ordinary files, which a restore may
    // keep, and another database may take the pool.
    void disown();
    // Replaces the placeholders by ordinary files, and gives the pool up. Returns their sizes.
    std::map<Path, uint64_t> export_wals(const Path& wal_folder);

  private:
    void restore_placeholders(bool invents_names);
    void remove_restored();
    void claim(const Path& wal_folder);
    void set_token(uint64_t token);

    const Path pool_path_, folder_, current_;
    std::shared_ptr<WalPool> pool_;
    std::mutex mutex_;  // It guards the members below.
    uint64_t token_;
    Owner owner_;
    std::vector<Path> restored_;  // These placeholders were missing.
    bool is_claimed_ = false;
};

// Throws `not_found` if the database has its WAL in a pool, and this file is missing or empty.
void check_pool_exists(const Path& pool, const Path& folder);

// Writes a WAL to an ordinary file that is as private as the pool, durably. That replaces a
// placeholder of `to`. Returns the size.
uint64_t copy_out(WalPool& pool, const Placeholder& wal, const Path& to);

// Lets RocksDB without the plugin lock the database again, unless that would break rule 4.
void remove_unneeded_lock_folder(const Path& folder);

// The placeholders that another program has deleted from a closed database, for a read-only open.
std::map<Path, Placeholder> deleted_placeholders(WalPool& pool, const Path& pool_path,
                                                 const Path& folder);

struct Exported {
    std::map<Path, uint64_t> sizes;
    std::optional<Error> corruption;  // The writes from there on are lost.
};
// Moves a closed database off its pool. It can be repeated after a crash. With `salvage`, a corrupt
// pool is exported up to the corruption, and is left unchanged. A database that has lost CURRENT
// then gets all WAL files of the pool, for a repair.
Exported export_database(const Path& pool, const Path& folder, const Path& wal_folder,
                         bool salvage);

// Frees a database that is repaired, destroyed or restored from a pool that is lost or corrupt. The
// writes before the corruption become ordinary files, and the pool is renamed to POOL.corrupt. It
// throws `refusal`, the error of the open, if that has another cause or the pool is another's.
// A repair also gives up a pool from another moment than the database, as POOL.unmatched, and needs
// no pool at the path that CURRENT names.
void abandon_pool(const Path& pool, const Path& folder, const Error& refusal, bool is_repair);

}  // namespace cinnabar::rocks
