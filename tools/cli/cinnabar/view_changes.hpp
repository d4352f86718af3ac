// Makes the changes of a private view in a transaction on the real folder.
#pragma once

#include <chrono>
#include <filesystem>
#include <string>
#include <vector>

#include "cinnabar/files.hpp"
#include "private_view.hpp"

namespace cinnabar::tool {

struct FileChange {
    const char* what;  // "added", "changed" or "removed"
    std::string path;  // That of a directory ends with a slash.
};

// Returns a time that separates the change times of files: all earlier changes are not after it,
// and all later ones are. It takes a few milliseconds.
std::chrono::system_clock::time_point mark_file_times();

// The view was made after `start`. If another program has changed a file since then that the view
// also changes, this throws `aborted`. It throws the transaction's errors too.
std::vector<FileChange> transfer_changes(const PrivateView& view,
                                         const std::filesystem::path& folder,
                                         std::chrono::system_clock::time_point start,
                                         TransactionalFiles& files, const Tid& tid);

}  // namespace cinnabar::tool
