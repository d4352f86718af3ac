// The names in a folder before the command runs. They tell a file that another program has added
// from one that the command has removed, and the reverse. Errors are thrown.
#pragma once

#include <cstdint>
#include <filesystem>
#include <map>
#include <string>
#include <vector>

#include "os/folder.hpp"

namespace cinnabar::tool {

class FolderListing {
  public:
    struct Directory {
        uint64_t inode = 0;
        std::vector<std::string> names;  // Sorted.
    };

    FolderListing() = default;
    // It examines only directories. It leaves out the staging directory, and the content of
    // directories that this user may not read.
    explicit FolderListing(const std::filesystem::path& folder);

    // Paths are relative to the folder. Returns null for a directory that was not listed.
    const Directory* find_directory(const std::string& path) const;
    bool contains(const std::string& path) const;

  private:
    void add(const os::OpenFile& directory, const std::string& path);

    std::map<std::string, Directory> directories_;
};

}  // namespace cinnabar::tool
