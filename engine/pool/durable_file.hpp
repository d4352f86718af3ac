// Writes a small or large file so that a crash leaves all of it or none.
#pragma once

#include <fcntl.h>
#include <sys/types.h>

#include <filesystem>
#include <initializer_list>
#include <optional>

#include "cinnabar/types.hpp"

namespace cinnabar::pool {

// What root creates for a pool belongs to the pool's owner.
struct Owner {
    uid_t user = 0;
    gid_t group = 0;
};
// Returns nothing unless the caller is root, and the file is another user's. An empty path means
// the open file `at`.
std::optional<Owner> other_owner_of(const std::filesystem::path& pool, int at = AT_FDCWD);
// It does nothing on a file system without owners, or one that maps root to another user.
void give_to(const std::optional<Owner>& owner, int file);

// Both return 0 or the error number, and are durable at return.
//
// The file is written as `temporary`, in the same folder, and then replaces `path`. Its mode is
// 0600.
int write_durable_file(const std::filesystem::path& path, const std::filesystem::path& temporary,
                       std::initializer_list<Bytes> parts, const std::optional<Owner>& owner);
int sync_folder(const std::filesystem::path& folder);

}  // namespace cinnabar::pool
