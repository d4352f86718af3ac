// A copy in memory of libpmemobj's metadata and of the catalogue, which libpmemobj opens in place
// of a pool on a disk, or on a device that it refuses (device_checks.hpp).
//
// libpmemobj aborts the process if an msync fails, and cannot lock a file on NFS. A sync of the
// copy cannot fail. This class writes what libpmemobj has changed to the pool's file, in the order
// in which libpmemobj would have, and returns the errors. The file gets the same bytes either way.
//
// The copy has a short heap that was never used, because nothing is allocated after creation.
// libpmemobj takes most of its memory for lanes, so the copy ends with the last lane that has an
// entry. A thread remembers its lane by the pool's id, so the copy has an id of its own. The copy
// stays open: libpmemobj opens only paths, and the process may lose /proc, as by chroot.
//
// One thread at a time. Each write is durable at return. After an error the copy and the file may
// differ, and nothing more may be written.
#pragma once

#include <array>
#include <optional>
#include <vector>

#include "os/file.hpp"
#include "pool/pmemobj/layout.hpp"
#include "pool/pmemobj/object_pool.hpp"

namespace cinnabar::pool {

class WorkingCopy {
  public:
    // `pool` has passed the probe. Returns nothing if os::File::in_memory does.
    static std::optional<WorkingCopy> make(os::File pool, uint64_t catalogue_offset);

    // Checks the lanes, and fills the copy from the file. libpmemobj then opens path().
    // Errors: corrupt, io, no_memory, unsafe_shutdown.
    Result<void> load();
    const std::filesystem::path& path() const { return copy_.path(); }
    uint64_t bytes() const { return bytes_; }

    // Writes the new run id, and the rollback of an interrupted transaction. It precedes change().
    Result<void> write_open(const ObjectPool& opened);
    // Changes bytes of the catalogue in a transaction. It throws what copy_atomically throws.
    Result<void> change(ObjectPool& opened, uint64_t offset, Bytes value);
    // libpmemobj has closed the copy.
    Result<void> write_close() const;

  private:
    // It changes whenever a transaction in the lane saves a range or ends.
    using UndoHead = std::array<std::byte, kUndoHeadBytes>;

    WorkingCopy(os::File pool, os::File copy, uint64_t bytes, uint64_t catalogue_offset);
    Result<void> load(uint64_t offset, std::span<std::byte> buffer) const;
    Result<void> store(uint64_t offset, Bytes bytes) const;
    Result<void> write_from_copy(ByteRange range) const;
    Result<void> load_lanes();
    uint64_t heap_offset() const;
    std::vector<uint64_t> take_changed_lanes(const ObjectPool& opened);
    Result<void> write_lanes(const std::vector<uint64_t>& offsets) const;

    os::File pool_;
    os::File copy_;
    uint64_t bytes_;
    uint64_t catalogue_offset_;
    std::vector<std::byte> head_;       // What load() has found before the lanes.
    std::vector<UndoHead> undo_heads_;  // For each lane of the copy, as the file has them.
};

}  // namespace cinnabar::pool
