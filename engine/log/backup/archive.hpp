// A folder with copies of a pool's released segments. FORMAT.md, section 15, specifies its files.
//
// An object is only the folder's name and the pool's id. Any thread and process may read, but only
// the pool's writer stores, from one thread at a time.
#pragma once

#include "log/backup/runs.hpp"
#include "os/durable_file.hpp"
#include "os/mapping.hpp"
#include "pool/space.hpp"

namespace cinnabar::log {

// The restore points of a backup into the folder are in this directory of it.
inline constexpr const char* kPointsDirectory = "points";
// This file of an archive holds the id of its pool.
inline constexpr const char* kOwnerFile = "pool-id";

// A checksum of the first frames of a segment, up to an LSN. A copy of the pool has the same one.
struct Beginning {
    uint64_t end_lsn = 0;  // 0: there is none.
    uint32_t sum = 0;
};

// A segment's file, mapped for reading.
struct ArchivedSegment {
    std::filesystem::path path;
    std::unique_ptr<os::Mapping> mapping;
    format::SegmentLife life;
    uint64_t end_lsn = 0;  // It is the segment's end, except for the last one of a removed stream.
    Beginning successor;
    uint64_t run = 0;  // The run that archived it, or 0.
};

// Returns whether a segment of the pool is the archived one, perhaps truncated or continued.
bool is_later_state_of(const ArchivedSegment& old, const format::SegmentLife& life);

// The pool's tables when a segment was last archived.
struct ArchivedTables {
    std::array<format::StreamRow, format::kStreamRows> streams;
    std::array<format::ServiceRow, format::kServiceRows> services;
};

class Archive {
  public:
    Archive(std::filesystem::path folder, const format::PoolId& pool)
        : folder_(std::move(folder)), pool_(pool) {}

    // The archive that a pool names, if any. Errors: corrupt (neither copy of the row verifies).
    static Result<std::optional<Archive>> of_pool(const pool::Space& space);
    // The archive in a folder, of whichever pool. Errors: not_found, corrupt, permission, io.
    static Result<Archive> in_folder(const std::filesystem::path& folder);
    // Where a restored pool has its archive within the backup's folder, which is its original's.
    static std::filesystem::path place_in(const std::filesystem::path& backup,
                                          const format::PoolId& pool);

    const std::filesystem::path& folder() const { return folder_; }
    const format::PoolId& pool() const { return pool_; }
    std::filesystem::path path_of(uint32_t stream, uint64_t base_lsn) const;

    // What root creates through this object will belong to the owner of the pool's file.
    void create_for(const os::File& pool) { owner_ = os::other_owner_of(pool); }
    // Creates the folder if it is missing, and marks it as the pool's. Errors: invalid_argument (it
    // is the archive of another pool), permission (that user could not write to it), and those of
    // the system.
    Result<void> claim() const;
    // Errors: not_found (the folder is gone, or not mounted), invalid_argument (as for claim).
    Result<void> check_owner() const;
    // Makes the folder and its files' names durable. An earlier call may have failed to.
    Result<void> sync_names() const;

    // These are durable at return. Errors: already_exists (the archive holds other records at these
    // LSNs), and those of the system.
    Result<void> store(uint32_t stream, const format::SegmentLife& life, uint64_t end_lsn,
                       const Beginning& successor, uint64_t run) const;
    Result<void> store_tables(const ArchivedTables& tables) const;
    Result<void> store_run(const WriterRun& run) const;
    // Records how far a stream is archived. It is not synced, and a failure only loses a check.
    void note_end(uint32_t stream, uint64_t end_lsn) const;

    // The base LSNs of the segments of every stream that has any, in order, by its number.
    using Listing = std::map<uint32_t, std::vector<uint64_t>>;
    Result<Listing> list() const;
    // Errors: not_found (the file), corrupt (its header or size), and those of the system.
    Result<std::shared_ptr<const ArchivedSegment>> open(uint32_t stream, uint64_t base_lsn) const;
    // For a comparison with the pool. Returns null if the file is missing or corrupt, since it then
    // proves nothing. Errors: those of the system.
    Result<std::shared_ptr<const ArchivedSegment>> open_to_compare(uint32_t stream,
                                                                   uint64_t base_lsn) const;
    // Returns nothing if no segment has been archived.
    Result<std::optional<ArchivedTables>> read_tables() const;
    // These leave out what is missing or corrupt. Errors: those of the system.
    Result<WriterRuns> read_runs() const;
    Result<StreamEnds> read_ends() const;

    // The error for a segment that should be there.
    Error missing(const std::string& stream_name, uint32_t stream, uint64_t base_lsn) const;
    // The error for a segment that is not of the pool's history.
    Error foreign(uint32_t stream, uint64_t base_lsn) const;

  private:
    Result<void> give_folder_away() const;
    Result<void> write_file(const std::filesystem::path& path,
                            std::initializer_list<Bytes> parts) const;

    // Writes at `offset`, or appends durably. Creates the file if it is missing.
    Result<void> write_into(const char* name, std::optional<uint64_t> offset, Bytes bytes) const;

    std::filesystem::path folder_;
    format::PoolId pool_;
    std::optional<os::Owner> owner_;
};

}  // namespace cinnabar::log
