// The fields of libpmemobj's pool header for which it has no call. `file` is a descriptor of a
// locked file that has passed the probe, and `name` is its quoted path. A change is durable at
// return. Errors: io.
#pragma once

#include <filesystem>
#include <string>

#include "cinnabar/result.hpp"

namespace cinnabar::pool {

// Whether the last process that had the pool open for writing has not closed it.
bool was_left_open(const std::filesystem::path& path);

// Clears that flag. libpmemobj then accepts a changed count of the device's unsafe shutdowns.
Result<void> clear_open_flag(int file, const std::string& name);

// Gives the pool another id in libpmemobj, which opens only one pool of each id in a process. The
// id that seeds the log's checksums stays.
Result<void> change_pmemobj_id(int file, const std::string& name);

}  // namespace cinnabar::pool
