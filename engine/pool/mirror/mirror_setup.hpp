// Makes, pairs and unpairs the files of a mirrored pool that has no writer. cinnabar/mirror.hpp
// has the guarantees and the errors.
#pragma once

#include <chrono>
#include <filesystem>

#include "pool/mirror/pairing.hpp"

namespace cinnabar::pool {

// Copies `source` to the new file `target`, which takes the given side, and pairs the two. If
// `replaces` is set, it first removes the file of that name.
Result<void> make_partner(const std::filesystem::path& source, const std::filesystem::path& target,
                          Side side, bool replaces, std::chrono::milliseconds lock_timeout);

// Pairs a pool with a file that exists, if that is its partner under another name.
Result<void> adopt_partner(const std::filesystem::path& path, const std::filesystem::path& partner,
                           std::chrono::milliseconds lock_timeout);

// The file is about to go on without its partner, which may have later records. If the pool has an
// owner, this skips an incarnation of it, as after a restore.
Result<void> mark_possibly_stale(const std::filesystem::path& path,
                                 std::chrono::milliseconds lock_timeout);

// Makes the file a pool without a mirror.
Result<void> drop_partner(const std::filesystem::path& path,
                          std::chrono::milliseconds lock_timeout);

}  // namespace cinnabar::pool
