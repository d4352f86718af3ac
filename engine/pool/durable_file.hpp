// Writes a small or large file so that a crash leaves all of it or none.
#pragma once

#include <filesystem>
#include <initializer_list>

#include "cinnabar/types.hpp"

namespace cinnabar::pool {

// Both return 0 or the error number, and are durable at return.
//
// The file is written as `temporary`, in the same folder, and then replaces `path`. Its mode is
// 0600.
int write_durable_file(const std::filesystem::path& path, const std::filesystem::path& temporary,
                       std::initializer_list<Bytes> parts);
int sync_folder(const std::filesystem::path& folder);

}  // namespace cinnabar::pool
