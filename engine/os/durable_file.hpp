// Creates files so that a crash leaves all of a file or none. Each call is durable at return.
#pragma once

#include <functional>

#include "os/file.hpp"

namespace cinnabar::os {

// What root creates for a pool belongs to the pool's owner.
struct Owner {
    uid_t user = 0;
    gid_t group = 0;
};
// These return nothing unless the caller is root, and ownership_of() names another user.
std::optional<Owner> other_owner_of(const File& file);
std::optional<Owner> other_owner_of(const std::filesystem::path& path);
// As set_ownership(), with the file's present mode.
void give_to(const std::optional<Owner>& owner, const File& file);

// The status of a file, or nothing if it does not exist. It follows symbolic links. Unlike
// status_of, it returns an error if it cannot tell, so it suits checks that protect data.
Result<std::optional<struct stat>> look_up(const std::filesystem::path& path);

Result<void> sync_directory(const std::filesystem::path& directory);

// Writes the file as `temporary`, which is in the same directory, and then replaces `path`.
Result<void> replace_file(const std::filesystem::path& path, const std::filesystem::path& temporary,
                          mode_t mode, const std::function<Result<void>(const File&)>& write);
// The same for a file that only its owner may read.
Result<void> replace_file(const std::filesystem::path& path, const std::filesystem::path& temporary,
                          std::initializer_list<Bytes> parts, const std::optional<Owner>& owner);

// Creates a file that will be mapped. `write` makes it under the name that it is given,
// "cinnabar-creating.PID.RANDOM" in the same directory. An existing file is never replaced, and
// after an error nothing is left. It first removes such files of creators that were killed.
// Errors: already_exists, invalid_argument, cannot_map, those of the system and of `write`.
Result<void> create_file(const std::filesystem::path& path,
                         const std::function<Result<void>(const std::filesystem::path&)>& write,
                         const std::optional<Owner>& owner = {});

}  // namespace cinnabar::os
