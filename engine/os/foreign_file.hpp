// Reads a file that may belong to another part of the program.
//
// Closing any descriptor of a file drops the process's POSIX locks on it, such as those of SQLite.
// So a descriptor stays open while the file has any lock, and serves the next call for that file.
#pragma once

#include <functional>

#include "os/file.hpp"

namespace cinnabar::os {

// Returns what `is_own` does. If that is true, the file is the library's, and is closed at once.
// Any thread may call it. Errors: those of opening the file, and of `is_own`.
Result<bool> inspect_foreign_file(const std::filesystem::path& path,
                                  const std::function<Result<bool>(const File&)>& is_own);

}  // namespace cinnabar::os
