// Finds the two files of a mirrored pool, and tells whether they belong together. It reads the
// files without a lock, and needs none of libpmemobj's bytes. FORMAT.md, section 16, has the rules.
#pragma once

#include <cstdint>
#include <filesystem>
#include <optional>
#include <vector>

#include "cinnabar/result.hpp"
#include "format/layout.hpp"
#include "pool/catalogue/find_catalogue.hpp"
#include "pool/mirror/compare_copies.hpp"

namespace cinnabar::pool {

// What a file says about itself.
struct Member {
    std::filesystem::path path;
    int open_error = 0;           // The error number, if the file cannot be opened.
    bool has_read_error = false;  // Then some of the following may be missing.
    std::optional<FoundCatalogue> catalogue;
    std::optional<format::MirrorRow> row;  // Its path is empty if the file has no partner.
    std::optional<uint64_t> epoch;

    static Member read(const std::filesystem::path& path);
    static Member read(const os::File& file);
    // Call it before a decision that relies on what the file lacks. A missing file is no error.
    Result<void> check_read() const;
    std::optional<format::PoolId> id() const;
    bool has_partner() const;
    bool is_mirror() const { return row && row->is_mirror != 0; }
};

// How the epochs of two files of one pool compare.
enum class Age : uint8_t { same, older, newer, diverged };
Age age_of(const Member& member, const Member& other);
// The value of the epoch register that follows `epoch`.
uint64_t next_epoch(uint64_t epoch, bool is_open);

bool is_same_file(const std::filesystem::path& one, const std::filesystem::path& other);

// Searches the directory of a missing file for the other file of its pair. Errors: io,
// permission, no_memory, no_resource (the search could not be completed).
Result<std::optional<std::filesystem::path>> survivor_beside(const std::filesystem::path& missing);

struct Pairing {
    Member pool;
    Member mirror;
    // Why only the named file can be used: mirror_lost, mirror_mismatch, corrupt, io, no_resource.
    std::optional<Error> error;
    std::optional<Side> replaceable;  // This file may be made anew from the other.
    FoundCatalogue catalogue;         // The better of the two. It is set if there is no error.

    // Returns nothing unless `path` is one of the files of a mirrored pool.
    static std::optional<Pairing> find(const std::filesystem::path& path);
    // The pool's file if `path` is either file of a pair without an error, and otherwise `path`.
    static std::filesystem::path pool_of(const std::filesystem::path& path);
    const Member& of(Side side) const { return side == Side::pool ? pool : mirror; }
};

// The file offsets of the two copies of the mirror row.
std::array<uint64_t, 2> mirror_row_offsets(const FoundCatalogue& catalogue);
// Errors: invalid_argument (the path is too long).
Result<format::MirrorRow> mirror_row(const format::PoolId& id, Side own,
                                     const std::filesystem::path& other);

// The copies of the mirror row that are wrong, in a pair without an error, and the row that belongs
// there.
std::vector<std::pair<Difference, format::MirrorRow>> wrong_mirror_rows(const Pairing& pairing);

}  // namespace cinnabar::pool
