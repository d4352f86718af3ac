// Works on the two files of a mirrored pool through descriptors. A write of a whole page also
// replaces one that cannot be read, which a store through a mapping cannot do.
#pragma once

#include <cstdint>
#include <filesystem>
#include <optional>
#include <vector>

#include "pool/compare_copies.hpp"
#include "pool/pairing.hpp"
#include "pool/probe.hpp"

namespace cinnabar::pool {

// A file that the caller has locked and keeps open. Each call may return disk_full and io.
struct LockedFile {
    int descriptor = -1;
    std::filesystem::path path;

    Result<void> write(uint64_t offset, Bytes bytes) const;
    Result<void> sync() const;
    // The file has all its blocks afterwards.
    Result<void> resize(uint64_t bytes) const;
    // Copies the pages of the range that differ. It is not durable at return.
    Result<void> copy_from(const LockedFile& source, ByteRange range) const;

    template <class T>
    Result<void> write_durably(uint64_t offset, const T& value) const {
        return write(offset, std::as_bytes(std::span(&value, 1))).and_then([this] {
            return sync();
        });
    }
};

// Gives each file of a pair without an error what only the other has right, apart from libpmemobj's
// bytes. Both files are durable at return. Errors: disk_full, no_memory, io.
Result<std::vector<Difference>> reconcile(const Pairing& pairing, const LockedFile& pool,
                                          const LockedFile& mirror, Scope scope);

// Gives `target` the size of `source` and all of its bytes that are libpmemobj's, durably. `source`
// has no transaction in progress.
Result<void> restore_pmemobj_bytes(const LockedFile& target, const LockedFile& source,
                                   const Probed& of_source);

// The finding for an error of the probe or of libpmemobj, if the error is about the file's bytes.
std::optional<Difference> as_difference(Side side, const Error& error);

// What is wrong with the size of the mirror or with libpmemobj's bytes in it, given a sound pool.
std::optional<Difference> check_pmemobj_bytes(const std::filesystem::path& pool,
                                              const std::filesystem::path& mirror);

}  // namespace cinnabar::pool
