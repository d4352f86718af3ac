// Reads a real directory into a recording, and compares one with a recorded state. Both functions
// throw Error.
#pragma once

#include <sys/stat.h>

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "crashkit/directory/model/directory_state.hpp"
#include "crashkit/directory/model/recording.hpp"

namespace cinnabar::crash::directory {

using Inode = std::pair<dev_t, ino_t>;
inline Inode inode_of(const struct stat& status) {
    return {status.st_dev, status.st_ino};
}

// An empty node for the file at this path.
Node node_for(const std::string& path, const struct stat& status);

// Fills in the initial nodes from recording.root, and returns their inodes. It refuses a directory
// with more data than `bytes_max` before it reads any.
std::map<Inode, NodeId> read_initial_state(Recording& recording, uint64_t bytes_max);

// The first difference between the directory at `root` and the state, in words.
std::optional<std::string> first_difference(const Recording& recording, const DirectoryState& state,
                                            const std::string& root);

}  // namespace cinnabar::crash::directory
