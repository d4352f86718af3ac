// Makes the file of an open pool longer, and maps the new segments. FORMAT.md, section 14, gives
// the order of the steps. The segments belong to the pool once the log has changed the superblock.
#pragma once

#include "os/mapping.hpp"
#include "pool/pool.hpp"

namespace cinnabar::pool {

// Where an extent with segments of this size may start in the file.
uint64_t extent_alignment(uint64_t segment_bytes);

// The superblock's extents, continued as far as a file of this size allows. Its checksum is stale.
format::Superblock with_extents_for(format::Superblock superblock, uint64_t file_bytes);

inline os::Mapping::Access access_for(Domain domain) {
    return domain == Domain::page ? os::Mapping::Access::write : os::Mapping::Access::write_dax;
}

// Owns the mappings that growth has added. One thread at a time.
class Growth {
  public:
    // `first` is the mapping that the pool was opened with. The new ones are made through `mapped`,
    // which has been open as long, so that a sync through them reports every error since then.
    Growth(os::File file, os::File mapped, Domain domain, Bytes first)
        : file_(std::move(file)), mapped_(std::move(mapped)), domain_(domain), last_(first) {}

    // The size that a request comes to. Changes nothing. Errors: invalid_argument, disk_full,
    // unsupported_version.
    Result<uint64_t> check(uint64_t present_bytes, uint64_t wanted_bytes) const;
    // Allocates the blocks. On error the file has its old size. Errors: disk_full, io.
    Result<void> lengthen(uint64_t present_bytes, uint64_t file_bytes);
    // Errors: io, no_memory, no_resource.
    Result<Grown> add_segments(const Space& present, uint64_t file_bytes);

  private:
    Result<void> map(uint64_t file_bytes, uint64_t max_bytes);

    const os::File file_;
    const os::File mapped_;
    const Domain domain_;  // The real one, whatever is emulated.
    std::vector<std::unique_ptr<os::Mapping>> mappings_;
    std::vector<Bytes> earlier_;
    Bytes last_;
};

}  // namespace cinnabar::pool
