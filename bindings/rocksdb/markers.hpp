// What the adapter stores in a database's directories. Both forms are text, for the operator who
// wonders why the database does not open. Numbers are decimal.
//
// A *placeholder* stands for a WAL file whose bytes are in the pool. It has a header of seven
// bytes, and then the line "cinnabar-wal-1 POOL ID CREATED DURABLE". For RocksDB, its first 20
// bytes are a record with a correct checksum and an unknown operation, which fails any recovery.
//
// The placeholder of N.log is stored as N.log.in-pool. So a backup that bypasses the plugin finds
// no such WAL file, and fails. The placeholder has the WAL file's own name just before an ordinary
// file replaces it, and in a database of release 0.6.0 or earlier. A file of that name prevails.
//
// CURRENT has a second line, "cinnabar-pool-2 TOKEN", and does not end with a newline. RocksDB
// refuses such a file in every recovery mode, also without paranoid_checks. The releases that would
// overlook N.log.in-pool write and accept only version 1.
#pragma once

#include <cstdint>
#include <map>

#include "plain_files.hpp"

namespace cinnabar::rocks {

struct Placeholder {
    uint64_t pool_id = 0, id = 0;
    Lsn created;  // The LSN of the WAL's first record, which a power failure may lose.
    Lsn durable;  // The stream's durable frontier at that time.

    // These take and return the paths of WAL files, as RocksDB knows them.
    // read() returns nothing for an ordinary file, and for a missing or corrupt placeholder.
    static std::optional<Placeholder> read(const Path& file);
    static std::map<Path, Placeholder> all_in(const Path& folder);
    // It is durable at return, and has the ownership of the file `like`.
    void write(const Path& file, const Path& like) const;
    std::string text() const;
};

bool is_wal_name(const Path& file);
// The WAL file that an entry of a directory stands for. Any other entry stands for itself.
Path wal_file_of(const Path& entry);
// The entry of the directory that holds a WAL file or its placeholder. It need not exist.
Path entry_of(const Path& wal_file);
// Renames a placeholder from N.log to N.log.in-pool or back, durably, unless it has that name.
void hide_placeholder(const Path& wal_file);
void unhide_placeholder(const Path& wal_file);

// The token of a database that has no WAL in a pool.
inline constexpr uint64_t kNoToken = 0;

struct CurrentFile {
    std::string original;       // What RocksDB wrote. It is empty if there is no file.
    uint64_t token = kNoToken;  // A corrupt file has none, and RocksDB refuses or repairs it.
    Path pool = {};             // Where the pool was.

    static CurrentFile read(const Path& file);
    std::string text(const Path& pool_path) const;
    bool names_manifest_in(const Path& folder) const;
};

// A random id or token, which is not kNoToken.
uint64_t draw_number();

}  // namespace cinnabar::rocks
