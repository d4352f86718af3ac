// The cases in which a private view behaves differently from the folder. Each check throws
// invalid_argument with the name of the file.
#pragma once

#include <filesystem>
#include <set>
#include <string>
#include <vector>

#include "atomic/private_view.hpp"

namespace cinnabar::tool {

bool is_within(const std::filesystem::path& path, const std::filesystem::path& folder);
[[noreturn]] void refuse_entry(const std::string& path, const std::string& why);
// The first few paths in quotes, and the number of the others.
std::string some_of(const std::vector<std::string>& paths);

// No view shows what is mounted within the folder.
void require_no_mounts(const std::filesystem::path& folder);
// For a copy without a mount: a symbolic link must lead to the same file as in the folder.
void require_same_target(const PrivateView& view, const std::string& link);

// Checks the files that a commit takes out of the folder against those that it puts in.
class ViewLimits {
  public:
    explicit ViewLimits(const PrivateView& view) : view_(view) {}

    // The entry is not a directory. An overlay has copied it if the command changed or renamed it.
    void note_old(const std::string& path);
    // For any entry of the folder that the commit takes out or changes.
    void check_attributes(const std::string& path) const;
    // Call these after all calls of note_old(). The first also prints the warnings.
    void check_old() const;
    void check_new(const std::string& path, const struct statx& now) const;

  private:
    void check_copied_up(const std::string& path, const struct statx& now) const;
    void check_path_of_view(const std::string& path, const struct statx& now) const;

    const PrivateView& view_;
    std::string inexact_;  // An old entry with hard links or flags, which an overlay does not keep.
    // The old files with several names: one that goes, and the number that stay.
    std::map<FileId, std::pair<std::string, uint32_t>> linked_;
    std::string preallocated_;           // An old file with blocks that an overlay does not copy.
    std::string reserved_;               // An old file with such blocks after its end.
    std::vector<std::string> untested_;  // The old files that may have a writer.
    std::set<uint64_t> holes_;           // The offsets at which holes of old files follow data.
};

}  // namespace cinnabar::tool
