// Copying a pool into a new pool file: `copy_pool` of a sound one, `salvage_pool` of a damaged one.
// Both are the same copy; a salvage goes on where something does not verify.
//
// What stays: segment size, LSNs and offsets, the numbers, names and flags of streams and services,
// low-water marks, and every record that the marks still need, from the segment that holds the
// mark on. What is new: the pool's id, its number of segments, generations, links and sums. So an
// LSN that somebody keeps elsewhere means the same record in both pools.
//
// The old file is only read, and only a salvage locks it. The
// new one is made under another name in the same directory, made durable and then renamed: `to`
// names a whole pool or nothing, and an existing file is never replaced. A pool that a kill left is
// copied up to where recovery would cut it. A copy that root makes belongs to the old file's owner.
//
// Threads: any. Nothing is open at return.
#pragma once

#include <chrono>
#include <cstdint>
#include <filesystem>
#include <optional>
#include <string>
#include <vector>

#include "cinnabar/bulk.hpp"
#include "cinnabar/result.hpp"
#include "cinnabar/types.hpp"

namespace cinnabar {

struct CopyOptions {
    // Of the new file; 0: as the old one. What reservations of a running process have promised is
    // not in the old file: leave room for it.
    uint64_t pool_bytes = 0;
    std::chrono::milliseconds lock_timeout{0};  // how long to wait for another process
    BulkRunner runner = {};  // Verifies and copies segments in parallel. Further error: aborted.
    bool overwrite_device = false;  // As in CreateOptions. By default a copy fills a DAX device.
};

// A run of a stream that is lost: reading the new pool gives Errc::gap there.
struct Gap {
    Lsn begin;
    Lsn end;          // where the log goes on
    ByteRange range;  // in the old file; length 0: the segment is missing there
};

// What was copied of one stream. Carried copies are counted as the records they are.
struct StreamCopy {
    std::string name;
    Lsn begin;
    Lsn end;
    uint64_t records = 0;
    uint64_t payload_bytes = 0;
    std::vector<Gap> gaps;  // in the order of LSNs; those of an earlier salvage too
};

struct CopyReport {
    std::vector<StreamCopy> streams = {};
    std::vector<std::string> notes =
        {};                   // what was survived, reconstructed or lost, a sentence each
    uint64_t pool_bytes = 0;  // of the new file
    uint32_t segments_used = 0;
    // So many bytes the old file ended too early: what stood there is lost, and nobody can tell
    // what it was. (A stream whose newest segments were there ends before them, without a gap.)
    uint64_t bytes_missing = 0;
    bool gaps() const {
        for (const StreamCopy& stream : streams)
            if (!stream.gaps.empty()) return true;
        return false;
    }
};

// Copies a sound pool, into more segments or fewer. If a writer has the pool open, this is an
// online backup: it has every record that was durable when the call began, and the low-water marks
// of one moment during the call. It does not hold the writer up, and starts again if that overtakes
// it. Errors: those of Log::open (corrupt, with LSN and range, wherever something does not verify:
// the pool is one for salvage_pool), and those of Log::create, where invalid_argument also says how
// many segments the copy needs; below_low_water (it was overtaken 20 times).
Result<CopyReport> copy_pool(const std::filesystem::path& from, const std::filesystem::path& to,
                             const CopyOptions& options = {});

struct RestoreOptions {
    // The last LSN to restore of `stream`, which may be left empty if the pool has only one. The
    // other streams are restored as far as they were archived. An atomic batch is never cut.
    std::optional<Lsn> until = {};
    std::string stream = {};
    // Begin with the oldest archived segment, and lower all low-water marks to it.
    bool with_released = false;
    uint64_t pool_bytes = 0;  // 0: as the backup, or enough to leave a quarter free
    std::chrono::milliseconds lock_timeout{0};
    BulkRunner runner = {};  // These two are as in CopyOptions.
    bool overwrite_device = false;
    // Restore although nothing proves that the archive continues the backup. If the pool was rolled
    // back or cloned, the result may then mix two histories.
    bool allow_unproved = false;
};

// Makes a pool of a backup and of the segments that were archived since (Log::set_archive). The
// backup is the pool's own file or a direct copy_pool of it. The new pool has the backup's
// low-water marks, and no archive. The backup and the archive are only read. Errors: those of
// copy_pool; corrupt (a segment that is needed is missing or corrupt); invalid_argument (the
// archive of another pool, or possibly of another history of this one; `stream` is needed);
// not_found (the archive; `stream`); never_appended (`until` is beyond what was archived);
// below_low_water (it is below a mark of the backup, or it leaves out an atomic batch in which such
// a mark lies); locked (the backup is open for writing).
Result<CopyReport> restore_pool(const std::filesystem::path& backup,
                                const std::filesystem::path& archive,
                                const std::filesystem::path& to,
                                const RestoreOptions& options = {});

// Saves every record that verifies, on both sides of damage; what does not verify becomes a gap.
// What may be of one stream or another becomes a stream of its own, "segment-N", at its LSNs, and a
// note says whose it may be.
// Needs one superblock copy, and of libpmemobj's own data nothing. A sound pool is copied, but for
// a process killed in the middle of a change to the tables: a row that it left half changed counts
// as damaged here, while copy_pool puts it back.
// Errors: those of copy_pool; corrupt only where no superblock verifies in a file that begins as a
// pool does. Where its beginning is damaged too, nothing tells it from a file that is no pool:
// not_a_pool, wrong_layout or unsupported_version, as Log::open says.
Result<CopyReport> salvage_pool(const std::filesystem::path& from, const std::filesystem::path& to,
                                const CopyOptions& options = {});

}  // namespace cinnabar
