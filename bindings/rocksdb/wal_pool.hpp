// The pool of one database. Any thread may call any method.
//
// It has two streams, each with a service of the same name. Numbers are 64-bit little-endian.
//   rocksdb-wal    All WAL files in the order of their writes, so a crash leaves no hole between
//                  two files. A record is a WAL's id and the appended bytes. Its first has no
//                  bytes. A record with the id 0 has "ID NAME", the name of a WAL's file.
//                  Release 0.2.0 writes none of these, and ignores them.
//   rocksdb-owner  The last record names the database: the pool's id, two tokens, and three
//                  zero-terminated paths.
// Opening reads the first stream once. That verifies it, and gives the size of each file.
#pragma once

#include <array>
#include <mutex>

#include "cinnabar/log.hpp"
#include "markers.hpp"

namespace cinnabar::rocks {

struct PoolOptions {
    Path path;
    Emulate emulate = Emulate::no;
    CreateOptions create = {.pool_bytes = 256 << 20, .max_pool_bytes = uint64_t{64} << 30};
};

struct Owner {
    uint64_t pool_id = 0;  // It never changes. It is 0 until the first database claims the pool.
    std::array<uint64_t, 2> tokens = {};             // The database's CURRENT has one of them.
    Path pool = {}, database = {}, wal_folder = {};  // Where they were at the time.

    bool accepts(uint64_t token) const { return token == tokens[0] || token == tokens[1]; }
};

// A position in a WAL file. It holds no space in the pool.
struct WalCursor {
    Placeholder wal;
    uint64_t offset = 0;  // The file's bytes in the records before `next`.
    Lsn next = wal.created;
};

class WalPool {
  public:
    // `salvage` is read-only, and ends the log at its first corruption.
    enum class Access : uint8_t { write, read, salvage };
    WalPool(const PoolOptions& options, Access access);

    const std::optional<Error>& corruption() const { return corruption_; }
    // That of the pool's file. A file with a copy of the pool's data gets it too.
    const std::optional<os::Ownership>& ownership() const { return ownership_; }
    bool had_writer_at_open() const { return log_.report().has_writer; }
    Owner last_owner() const;
    // It throws `invalid_argument` unless the database's token is accepted.
    Owner checked_owner(const Path& database, uint64_t token) const;
    // It is durable at return, and succeeds in a full pool too.
    void set_owner(const Owner& owner);

    // Whether the pool has bytes of any file, or of one with a placeholder in the folder.
    bool has_writes();
    bool has_writes_of(const Path& folder);
    // Whether a placeholder in the folder shows that this is an earlier copy of its pool.
    bool is_older_than(const Path& folder, uint64_t pool_id);
    // The files that have bytes, oldest first. A name may be empty.
    std::vector<std::pair<std::string, Placeholder>> written_files(uint64_t pool_id);
    bool has_file_after(const Placeholder& wal);
    // These throw `below_low_water` for a file that has been released, and `invalid_argument`
    // for a file of another pool.
    uint64_t size_of(const Placeholder& wal);
    // The next bytes, of any length. There are none at the present end of the file.
    std::string read(WalCursor& cursor);

    // These are not durable until force(). create() returns nothing if no segment is free.
    std::optional<Placeholder> create(uint64_t pool_id, const Path& file);
    Lsn append(uint64_t id, std::string_view bytes);
    void force(Lsn lsn) { value_of(wals_.force(lsn)); }
    // Forgets the files that `is_deleted` selects, and frees the space before the oldest other one.
    void release(const std::function<bool(uint64_t id)>& is_deleted);

  private:
    struct Wal {
        Lsn created;
        uint64_t bytes = 0;
        std::string name = {};
    };

    Stream open_stream(std::string_view name, Reserve reserve);
    ServiceId service_of(const Stream& stream) const;
    void scan();
    void read_name(std::string_view record);

    const Path path_;
    const Access access_;
    Log log_;
    const std::optional<os::Ownership> ownership_ = os::ownership_of(path_);
    Stream owners_, wals_;
    std::optional<Error> corruption_;
    std::mutex release_mutex_;  // It is taken first.
    std::mutex mutex_;          // It orders appends, and guards the members below.
    std::map<uint64_t, Wal> files_;
    Lsn scanned_;
};

}  // namespace cinnabar::rocks
