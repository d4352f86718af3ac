// A copy of a folder with its holes, hard links and metadata, which remembers where each file came
// from. Errors are thrown.
#pragma once

#include <chrono>
#include <filesystem>
#include <map>
#include <optional>
#include <string>
#include <tuple>
#include <vector>

#include "atomic/folder_listing.hpp"
#include "services/files/inode.hpp"

namespace cinnabar::tool {

// The inode number and the time of birth, which tells a reused number apart.
using FileId = std::tuple<uint64_t, int64_t, uint32_t>;
FileId id_of(const struct statx& file);
// It does not follow a link, and returns nothing if the name does not exist.
std::optional<struct statx> examine(const std::filesystem::path& path);
os::OpenFile open_entry(const std::filesystem::path& path);
bool has_changed_since(const struct statx& file, std::chrono::system_clock::time_point time);

class FolderCopy {
  public:
    struct Origin {
        std::string path;  // Its first name in the folder.
        FileId id;
        uint32_t links_outside = 0;
        // If the user could not give the copy all metadata: the reason, and what it has instead.
        std::string flaw = {};
        services::Metadata flawed = {};
    };

    FolderCopy(std::filesystem::path folder, std::filesystem::path copy)
        : folder_(std::move(folder)), copy_(std::move(copy)) {}

    // Copies the listed entries, and none that another program has added since.
    void copy_all(const FolderListing& listing);
    // Copies these entries into the existing directory, and fails if it cannot keep all metadata.
    void copy_exactly(const std::vector<std::string>& names);
    // Gives the existing directory of the copy the metadata of the folder.
    void copy_top();

    // Returns null for a file that was created later.
    const Origin* origin_of(const struct statx& in_copy) const;
    const std::vector<std::string>& symbolic_links() const { return symbolic_links_; }
    // The sorted entries of the folder that were added, changed or removed after `start`, which was
    // before copy_all(). A directory is named only if none of its entries is.
    std::vector<std::string> changed_originals(std::chrono::system_clock::time_point start) const;

  private:
    // Without a listing, it copies all that a directory has.
    void copy_entry(const std::string& path, const FolderListing* listing);
    void finish_entry(const std::string& path, const struct statx& original);

    const std::filesystem::path folder_, copy_;
    std::map<FileId, Origin> origins_;
    std::map<FileId, Origin*> linked_;  // By the original.
    std::vector<std::string> symbolic_links_;
};

}  // namespace cinnabar::tool
