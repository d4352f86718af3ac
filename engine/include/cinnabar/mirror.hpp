// A mirror is a second file with the same log, to be put on another device.
//
// Writing. Log::open finds the mirror by the path that the pool stores. Whatever is durable is
// durable in both files. That costs no further fence on persistent memory, and a second sync on a
// disk. If only one of the files is on persistent memory, both are synced as on a disk.
//
// Corruption. An open and a Reader take each part of the log from a file in which it verifies. An
// open for writing also repairs what recovery reads, and notes that. Log::check lists what is
// corrupt in either file. Only a frame, row or header that is corrupt in both is lost.
//
// A lost file. An open for writing needs both files, and otherwise changes nothing and fails with
// mirror_lost or mirror_mismatch. A read-only open goes on with one (OpenReport::mirror_error).
// Every call takes the name of either file, so a lost pool is read and rebuilt by its mirror's
// name. A log that reads the mirror alone does not follow later writers. A writer notices that a
// file was removed only in Log::check and Log::close.
//
// Both calls lock the pool as a writer does, and may be made by any thread. What they change is
// durable at return. No error or crash loses a record. A crash may leave a new mirror that is not
// in use. Both return the errors of Log::open for writing, and disk_full.
#pragma once

#include <chrono>
#include <filesystem>
#include <vector>

#include "cinnabar/log.hpp"

namespace cinnabar {

struct MirrorOptions {
    std::chrono::milliseconds lock_timeout{0};  // How long to wait for another process.
};

// Copies the pool to the new file `mirror`, with the pool's owner and mode where the caller may
// give those, and keeps the two equal from now on. The absolute path of each file is stored in the
// other. So call it again after moving either: an up-to-date mirror of this pool is adopted as it
// is. An empty path ends mirroring. An earlier mirror is used for a last repair, and is not
// removed. It sets a feature bit, after which release 0.1.0 refuses to open the pool. Errors:
// already_exists (`mirror` is another file, or the mirror of another pool or of another copy of
// this one), mirror_mismatch (either of the two is stale), invalid_argument (`mirror` is the pool
// itself; an absolute path has more than 479 bytes).
Result<void> set_mirror(const std::filesystem::path& pool, const std::filesystem::path& mirror,
                        const MirrorOptions& options = {});

struct RepairReport {
    std::vector<Damage> repaired;   // Each range was copied from the other file.
    std::filesystem::path rebuilt;  // The file that was made anew, if any.
};

// Reads both files whole, and restores in each what only the other has intact. It rebuilds a
// missing file. It replaces a stale mirror or a remnant of either file if the other is sound. A
// frame that is corrupt in both files stays as it is, and is no error here: Log::check lists it.
// Errors: invalid_argument (the pool has no mirror), mirror_mismatch (the other file belongs to
// another pool, the pool is older than its mirror, or either was moved), corrupt (the file to be
// replaced may have what the other lacks), mirror_lost (the other file cannot be opened or
// recognised), not_found (its folder is missing).
Result<RepairReport> repair_pool(const std::filesystem::path& pool,
                                 const MirrorOptions& options = {});

}  // namespace cinnabar
