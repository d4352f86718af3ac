// Works on the two files of a mirrored pool through descriptors. A write of a whole page also
// replaces one that cannot be read, which a store through a mapping cannot do.
#pragma once

#include "pool/file/pool_lock.hpp"
#include "pool/mirror/pairing.hpp"
#include "pool/pmemobj/probe.hpp"

namespace cinnabar::pool {

// The caller has locked the files. Each call may return disk_full and io.

// The file has all its blocks afterwards.
Result<void> resize_and_allocate(const os::File& file, uint64_t bytes);
// Copies the pages of the range that differ. They are not durable at return.
Result<void> copy_range(const os::File& source, const os::File& target, ByteRange range);

// Gives each file of a pair without an error what only the other has right, apart from libpmemobj's
// bytes. Both files are durable at return. Errors: disk_full, no_memory, io.
Result<std::vector<Difference>> reconcile(const Pairing& pairing, const PoolLock& of_pool,
                                          const PoolLock& of_mirror, Scope scope);

// Gives `target` the size of `source` and all of its bytes that are libpmemobj's, durably. `source`
// has no transaction in progress. Errors: unsupported_version.
Result<void> restore_pmemobj_bytes(const os::File& target, const os::File& source,
                                   const Probed& of_source);

// The finding for an error of the probe or of libpmemobj, if the error is about the file's bytes.
std::optional<Difference> as_difference(Side side, const Error& error);

// What is wrong with the size of the mirror or with libpmemobj's bytes in it, given a sound pool.
std::optional<Difference> check_pmemobj_bytes(const std::filesystem::path& pool,
                                              const std::filesystem::path& mirror);

}  // namespace cinnabar::pool
