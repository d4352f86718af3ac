// Makes the changes of a private view in a transaction on the real folder.
#pragma once

#include <filesystem>
#include <string>
#include <vector>

#include "atomic/private_view.hpp"
#include "cinnabar/files.hpp"

namespace cinnabar::tool {

struct FileChange {
    const char* what;  // "added", "changed" or "removed"
    std::string path;  // That of a directory ends with a slash.
};

// If another program has changed a file that the view also changes, this throws `aborted`. It
// throws the transaction's errors too, and those of view_limits.hpp. The changed files are moved
// out of the view.
std::vector<FileChange> transfer_changes(const PrivateView& view, TransactionalFiles& files,
                                         const Tid& tid);

}  // namespace cinnabar::tool
