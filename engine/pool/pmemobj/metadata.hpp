// What the pool needs of libpmemobj's metadata, and libpmemobj has no call for. Only this folder
// knows where that metadata is (layout.hpp). A file that is changed is locked, and has passed the
// probe. Each change is durable at return.
#pragma once

#include <array>
#include <vector>

#include "format/layout.hpp"
#include "os/file.hpp"

namespace cinnabar::pool {

// Writes bytes before the first segment, also on a DAX device. Errors: io, disk_full.
Result<void> write_metadata(const os::File& file, uint64_t offset, Bytes bytes);

// Whether the bytes verify that the probe leaves to libpmemobj.
bool has_valid_checksums(const os::File& file);
// Call it before the metadata is changed or copied. Errors: unsupported_version.
Result<void> check_tested_layout(const os::File& file);

// Where the root object says that the catalogue is. It is not verified.
uint64_t stated_catalogue_offset(const os::File& file);
// libpmemobj's own id of the file, or zeros.
format::PoolId own_pmemobj_id(const os::File& file);
// libpmemobj raises this word of a mapped file whenever it opens the pool for writing.
const uint64_t& run_id_in(const std::byte* mapping);
uint64_t run_id_offset();
// The header, the run id, and the addresses that libpmemobj stores for this run.
using RunIdentity = std::array<std::byte, 6784>;
std::optional<RunIdentity> run_identity_of(const os::File& file);

// The first range with a checksum in which the second file differs, or else the heap's size if
// that differs. What the first file cannot read is left out.
std::optional<ByteRange> first_difference(const os::File& sound, const os::File& other);
ByteRange heap_size_range();

// Whether the file has the layout name of a cinnabar pool, whatever its other bytes are. Errors:
// io.
Result<bool> has_layout_name(const os::File& file);

// The clean mark says that the page cache of the pool and of its mirror agrees with their devices.
// It is a copy of the run id, so an open for writing by any release makes it invalid. Whatever else
// writes to a closed pool clears it first. The two calls do nothing beyond the limit of file sizes.
bool has_clean_mark(const os::File& file);
Result<void> set_clean_mark(const os::File& file);
Result<void> clear_clean_mark(const os::File& file);

// Whether the last process that had the pool open for writing may not have closed it.
bool was_left_open(const std::filesystem::path& path);
// Clears that flag. libpmemobj then accepts a changed count of the device's unsafe shutdowns.
Result<void> clear_open_flag(const os::File& file);
// libpmemobj opens only one pool of each id in a process. The id in the log's checksums stays.
Result<void> change_pmemobj_id(const os::File& file);

// The parts of a file of this size that libpmemobj's zones have for data, in order.
std::vector<ByteRange> data_of_zones(uint64_t file_bytes);
// The greatest size up to `file_bytes` that leaves no zone without a chunk.
uint64_t without_empty_zone(uint64_t file_bytes);
// libpmemobj cannot grow a pool of one file. This makes its heap end at `file_bytes`, where the
// file ends, and marks the new chunks of the last zone in use as allocated. Further zones stay
// unused. libpmemobj may have the pool open. It writes only what is missing.
Result<void> extend_heap(const os::File& file, uint64_t file_bytes);

}  // namespace cinnabar::pool
