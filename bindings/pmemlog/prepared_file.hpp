// Formats a file that exists already, as pmemlog_create does for a size of 0. The file keeps its
// inode, and so its owner, mode, links and attributes.
#pragma once

#include <filesystem>

#include "cinnabar/result.hpp"

namespace cinnabar::pmemlog {

// Checks that the locked file begins with a page of zeros. It reloads the file from its device,
// because the cache may show blocks that an earlier attempt failed to write.
// Errors: already_exists, disk_full, io.
Result<void> check_prepared(int file, const std::filesystem::path& path);

// Moves the content of the pool `made`, which is nearly all zeros, into `file`, and removes `made`.
// `file` is open for writing, and has passed check_prepared(). Its first page is written last,
// so after a crash the file is a whole pool or can be formatted again. It is durable at return.
// `path` names the file in errors. Errors: disk_full, io.
Result<void> move_pool_into(int file, const std::filesystem::path& path,
                            const std::filesystem::path& made);

}  // namespace cinnabar::pmemlog
