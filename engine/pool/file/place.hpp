// Where a pool can be: in a regular file, or on a DAX device.
#pragma once

#include <string>

#include "os/file.hpp"

namespace cinnabar::pool {

// These two are the rest of a sentence that begins with a path.
inline constexpr const char* kOnHugetlbfs =
    "is on hugetlbfs, which keeps nothing and cannot be written like a file; choose a file system "
    "on a disk, on persistent memory, or tmpfs";
// The file is neither regular nor a DAX device.
std::string why_no_pool(mode_t mode);

// Refuses a path for a new pool file if it names a device, or lies in /dev or on hugetlbfs.
// Errors: invalid_argument, not_found, cannot_map.
Result<void> check_place_for_file(const std::filesystem::path& path);
// Refuses a new folder in /dev. Errors: invalid_argument.
Result<void> check_place_for_folder(const std::filesystem::path& path);

}  // namespace cinnabar::pool
