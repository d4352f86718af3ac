// What the adapter stores in a database's directories. Both forms are text, for the operator who
// wonders why the database does not open. Numbers are decimal.
//
// A *placeholder* has the name of a WAL file whose bytes are in the pool. It has a header of
// seven bytes, and then the line "cinnabar-wal-1 POOL ID CREATED DURABLE". For RocksDB, its first
// 20 bytes are a record with a correct checksum and an unknown operation, which fails any recovery.
//
// CURRENT has a second line, "cinnabar-pool-1 TOKEN", and does not end with a newline. RocksDB
// refuses such a file in every recovery mode, also without paranoid_checks.
#pragma once

#include <cstdint>
#include <map>

#include "plain_files.hpp"

namespace cinnabar::rocks {

struct Placeholder {
    uint64_t pool_id = 0, id = 0;
    Lsn created;  // The LSN of the WAL's first record, which a power failure may lose.
    Lsn durable;  // The stream's durable frontier at that time.

    // Returns nothing for an ordinary file, and for a missing or corrupt one.
    static std::optional<Placeholder> read(const Path& file);
    static std::map<Path, Placeholder> all_in(const Path& folder);
    std::string text() const;
};

bool is_wal_name(const Path& file);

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
