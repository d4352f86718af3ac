// Ordinary files of a database. Within the adapter a failure is a thrown Error.
#pragma once

#include <cstdio>
#include <filesystem>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "base/throwing.hpp"
#include "cinnabar/result.hpp"
#include "os/file.hpp"
#include "os/ownership.hpp"

namespace cinnabar::rocks {

using Path = std::filesystem::path;

// Throws `io` or `disk_full`, with the cause from errno, unless the call has worked.
void check_call(bool has_worked, const char* verb, const Path& path);

Path folder_of(const Path& file);
// False if either does not exist or is closed to this user, as the original of a copied database
// may be. It throws `io` if it cannot tell for another reason.
bool is_same(const Path& one, const Path& other);

// The first 16 KiB of a file, or nothing if there is no such file.
std::optional<std::string> read_head(const Path& path);
// Writes the pieces that `next` returns, up to an empty one. The file is replaced atomically and
// durably. It gets the given mode and, if permitted, the owner. Without them it is private.
void replace_file(const Path& path, const std::optional<os::Ownership>& ownership,
                  const std::function<std::string()>& next);
// The same with the ownership of the file `like`.
void replace_file(const Path& path, const Path& like, std::string content);
void sync_folder(const Path& path);
// Syncs the folder's parent, unless that is unreadable or its file system cannot sync a directory.
void sync_name_of_folder(const Path& path);

}  // namespace cinnabar::rocks
