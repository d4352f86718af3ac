// What the kernel tells about the storage under a folder.
#pragma once

#include <string>
#include <vector>

namespace cinnabar::bench {

// A text is empty if the kernel does not tell.
struct Storage {
    std::string file_system, mount_point, mount_options;
    std::string device;  // For an overlay it is that of the upper folder, if that is visible.
    std::string model;
    std::string write_cache;  // "write back" or "write through".
    // Each is a reason why a force may not survive a power failure.
    std::vector<std::string> not_durable;
    bool is_hidden = false;  // What is below the file system could not be checked.
};

Storage storage_of(const std::string& folder);
// Sentences that say why forces are not durable there, or that this could not be checked.
std::vector<std::string> warnings_on(const Storage& storage);

}  // namespace cinnabar::bench
