// Continuous backup of a pool into a folder, which alone is enough to restore it.
// operating/BACKUP.md is the guide. Link cinnabar::backup.
//
// A backup adds a *restore point* to the folder: the pool's streams, tables and low-water marks at
// one moment. It stores only what the folder lacks. Files are written once and never changed.
//
// Threads. Any thread may call the functions, and one at a time a Backup. One process at a time may
// back up into a folder. Any number may restore, verify and prune beside it.
// Errors. Each call may also fail with the errors of the system (permission, disk_full, io,
// no_memory, no_resource), with aborted if its runner stops early, and with unsupported_version if
// a later release wrote the folder. No error harms an earlier point.
#pragma once

#include <chrono>
#include <cstdint>
#include <filesystem>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "cinnabar/copy.hpp"

namespace cinnabar {

class Node;
namespace backup {
class Updater;
}

// A point is named by its time, which is later than that of all it holds. While the clock is behind
// the newest point, the next one is named just after it.
using PointTime = std::chrono::sys_time<std::chrono::microseconds>;
// As in "2026-03-14T09:26:53.589793Z".
std::string time_text(PointTime time);

struct BackupOptions {
    std::chrono::milliseconds lock_timeout{0};  // As in CopyOptions.
    BulkRunner runner = {};                     // Compresses segments in parallel.
    // Succeed although participants keep data outside of the backup, which you save in another way.
    bool allow_partial = false;
};

struct BackupReport {
    PointTime time = {};  // Of the folder's newest point.
    bool is_new = false;  // It is false if the folder was up to date.
    // The point begins a history: the first of a pool, or after a rollback or an overtaking.
    bool is_base = false;
    bool was_overtaken = false;  // Some released records are in no point.
    uint64_t bytes_copied = 0;   // Before compression.
    uint64_t bytes_written = 0;
    std::vector<std::string> left_out = {};  // A sentence for each participant with other data.
    std::vector<std::string> notes = {};
};

// Holds the folder's lock, and remembers what the folder has. It does not hold the writer up.
class Backup {
  public:
    // The folder is created if it is missing, but its parent is not. It may be the pool's archive,
    // and it may hold the backup from which the pool was restored. Errors: as a read-only
    // Log::open; locked (another backup uses the folder); invalid_argument (it belongs to another
    // pool); not_found (its parent is missing, or it is the pool's archive and is gone).
    static Result<Backup> open(const std::filesystem::path& pool,
                               const std::filesystem::path& folder,
                               const BackupOptions& options = {});
    // The same for a node of this process, which must stay open during each update(). Its points
    // include the regions of its recoverable memories. An update reads all of them, and stores the
    // megabytes that have changed. Checkpoints of those memories wait meanwhile, and so do their
    // edits in place; so do not call it from an edit or a participant's callback.
    // Further errors: invalid_argument (the node has no log), forked, replaced.
    static Result<Backup> open(Node& node, const std::filesystem::path& folder,
                               const BackupOptions& options = {});
    Backup(Backup&&) noexcept;
    Backup& operator=(Backup&&) noexcept;
    ~Backup();

    // Adds a point with all that was durable when the call began, unless the newest has that. It is
    // durable at return. After an error, a later call may succeed. Corruption of a record that the
    // folder already has is a note. Errors: corrupt (the pool); below_low_water (the writer
    // overtook 20 attempts); not_found (the folder is gone); replaced (the pool's file);
    // invalid_argument (the newest point has a node's regions, and this one would not); for a
    // node, as RecoverableMemory::flush.
    // Without allow_partial, it fails with `gap` if the point lacks data of a participant: regions,
    // a folder of files, a PostgreSQL database or RocksDB's tables. It has then added the point.
    Result<BackupReport> update();

  private:
    explicit Backup(std::unique_ptr<backup::Updater> updater);
    std::unique_ptr<backup::Updater> updater_;
};

// These are Backup::open and one update().
Result<BackupReport> back_up(const std::filesystem::path& pool, const std::filesystem::path& folder,
                             const BackupOptions& options = {});
Result<BackupReport> back_up(Node& node, const std::filesystem::path& folder,
                             const BackupOptions& options = {});

struct RestorePointOptions {
    std::optional<PointTime> until = {};  // Take the last point at or before this time.
    // Begin with the oldest records of the point's history, and lower all low-water marks to them.
    bool with_released = false;
    uint64_t pool_bytes = 0;  // 0: as the pool was, or enough to leave a quarter free.
    BulkRunner runner = {};
    bool overwrite_device = false;  // As in CreateOptions. A point with regions needs a file.
    bool allow_partial = false;     // As in BackupOptions.
    bool allow_loss = false;        // Restore what is left if the folder has lost files.
};

struct RestoredRegion {
    std::string participant;
    std::filesystem::path original;
    std::filesystem::path path;
};

struct RestorePointReport {
    PointTime time = {};
    uint64_t points_skipped = 0;  // Newer ones that lack a file, as in an interrupted copy.
    CopyReport pool = {};
    std::vector<RestoredRegion> regions = {};
    std::vector<std::string> left_out = {};  // As in BackupReport.
    // The folder's archived segments that are newer than the point. The pool's notes say why any
    // were left out. They are not counted if `until` selects an earlier point than the newest.
    uint64_t segments_added = 0;
    uint64_t segments_left_out = 0;
    // The pool lacks records that were asked for, because files of the folder are missing or
    // corrupt: those of newer points, of newer segments, or of released records.
    bool has_loss = false;
};

// Makes the pool `to` of the newest complete point, as copy_pool would. Without `until`, a pool of
// one stream and no regions also gets the newer segments that were archived in the folder. Regions
// get their old file names, in the directory of `to`. All is durable at return, and no file is
// replaced. The folder is only read. Errors: as Log::create; not_found (the folder has no complete
// point); below_low_water (`until` is before the first point); invalid_argument (the clock was set
// back, and showed `until` twice); corrupt (a file of the point); gap (the report would have
// `left_out` or `has_loss`, and the options do not allow that). After an error nothing is made.
Result<RestorePointReport> restore_point(const std::filesystem::path& folder,
                                         const std::filesystem::path& to,
                                         const RestorePointOptions& options = {});

// Consecutive points of one history, each of which can be restored.
struct RestorableRange {
    PointTime history = {};  // The time of its base.
    PointTime first = {};
    PointTime last = {};
    uint64_t points = 0;
};

struct FaultyFile {
    std::filesystem::path path;
    Error error;  // Usually not_found, truncated or corrupt.
};

struct VerifyReport {
    std::vector<RestorableRange> ranges = {};
    std::vector<FaultyFile> faults = {};
    uint64_t bytes_verified = 0;             // After decompression.
    std::vector<std::string> left_out = {};  // Of the last restorable point.
    std::vector<std::string> notes = {};
};

// Reads and checks every point with its data, and the archived segments in the folder. A faulty
// file is a finding, and no error: the backup restores all data only if `faults` and `left_out` are
// both empty. Errors: not_found (the folder has no point).
Result<VerifyReport> verify_backup(const std::filesystem::path& folder,
                                   const BulkRunner& runner = {});

struct PruneOptions {
    bool dry_run = false;    // Report the files, and change nothing.
    BulkRunner runner = {};  // Verifies the oldest point that is kept.
    bool across_gaps = false;
};

struct PruneReport {
    PointTime first_kept = {};
    uint64_t points_kept = 0;
    std::vector<std::filesystem::path> deleted = {};
    uint64_t bytes_deleted = 0;
    PointTime counted_from = {};  // The end of the kept span.
    bool is_stopped_by_gap = false;
    std::vector<std::string> notes = {};
};

// Deletes the files that are not needed to restore any moment of the `keep` before the newest
// complete point. If the folder is the pool's archive, it also deletes the archived segments that
// are older than that. Durable at return, and safe to interrupt.
// If that span reaches into a gap between two points that is longer than `keep`, the clock may have
// jumped. Then only what precedes an earlier such gap is deleted, unless `across_gaps` is set or
// `keep` is 0. Errors: not_found (the folder has no point); invalid_argument (`keep` is negative);
// corrupt (the oldest point that would be kept; nothing was deleted).
Result<PruneReport> prune_backup(const std::filesystem::path& folder, std::chrono::seconds keep,
                                 const PruneOptions& options = {});

struct BackupLag {
    PointTime newest_point = {};  // The newest complete one.
    bool is_behind = false;       // The pool has changed since that point.
    // The pool has no timestamps, so this is the time since a backup last found that the point had
    // all of it. It is 0 if the point is not behind, and unknown if the clock was set back since.
    std::optional<std::chrono::microseconds> lag = {};
    std::vector<std::string> left_out = {};  // As in BackupReport.
};

// Compares the pool with the newest complete point, for monitoring. It reads little of the pool,
// and changes nothing. Errors: as a read-only Log::open; not_found (the folder has no complete
// point, or the newest is of another pool); corrupt (the pool).
Result<BackupLag> examine_backup(const std::filesystem::path& pool,
                                 const std::filesystem::path& folder,
                                 std::chrono::milliseconds lock_timeout = {});

struct ArchiveAge {
    std::optional<PointTime> newest_segment = {};  // When it was archived.
    std::optional<PointTime> newest_point = {};    // A complete one of this pool, in that folder.
    std::optional<PointTime> point_made_at = {};   // It differs if the clock was set back.
};

// Looks at the archive of a pool, and reads none of its records. Errors: as a read-only Log::open;
// not_found (the pool has no archive, or it is gone); invalid_argument (it is another pool's).
Result<ArchiveAge> examine_archive(const std::filesystem::path& pool,
                                   std::chrono::milliseconds lock_timeout = {});

}  // namespace cinnabar
