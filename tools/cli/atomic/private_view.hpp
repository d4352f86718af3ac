// Runs a command against a private view of a folder, so that the folder itself does not change.
#pragma once

#include <chrono>
#include <filesystem>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "atomic/folder_copy.hpp"

namespace cinnabar::tool {

// Its methods throw an Error or a std::filesystem::filesystem_error.
class PrivateView {
  public:
    enum class Kind {
        overlay,       // An overlayfs is mounted over the folder, for the command alone.
        mounted_copy,  // A copy is mounted there.
        copy,          // There is no mount. The command gets the path of a copy.
    };

    struct RunOptions {
        // The first kind to try. Without it, that is the first that suits the folder.
        std::optional<Kind> first;
        // With Kind::copy, the command can reach the real folder.
        bool allows_unmounted = false;
        bool output_to_stderr = false;
    };

    using Say = std::function<void(const std::string& message)>;

    // `folder` is canonical. The view is kept in its staging subdirectory, which must exist. What a
    // killed run has left there is deleted. Each view has a random name, so a process of such a run
    // cannot reach it.
    PrivateView(std::filesystem::path folder, Say say);
    PrivateView(const PrivateView&) = delete;
    ~PrivateView();

    // Runs the command, and returns its wait status. It takes the first kind of view that the
    // system and the options allow, and throws invalid_argument if there is none. A signal that an
    // Interruption has noted is passed on as SIGTERM.
    int run(const std::vector<std::string>& command, const RunOptions& options);

    void say(const std::string& message) const { say_(message); }
    Kind kind() const { return kind_; }
    // The upper layer of the overlay, or the copy.
    std::filesystem::path result() const { return scratch_ / "result"; }
    const std::filesystem::path& folder() const { return folder_; }
    const FolderCopy::Origin* origin_of(const struct statx& file) const {
        return copy_.origin_of(file);
    }
    // The folder's names just after started_at().
    const FolderListing& listing() const { return listing_; }
    // The view was begun at the first time, and its copy was complete at the second. No earlier
    // change of a file has a change time after them, and each later one has.
    std::chrono::system_clock::time_point started_at() const { return started_at_; }
    std::chrono::system_clock::time_point copied_at() const { return copied_at_; }
    // The names of the extended attributes that overlayfs keeps for itself begin with this.
    const char* overlay_prefix() const {
        return is_trusted_ ? "trusted.overlay." : "user.overlay.";
    }
    // For Kind::copy, as a clause.
    const std::string& why_unmounted() const { return why_unmounted_; }
    // Without a mount, the command may have reached the folder itself. Otherwise this is empty.
    std::vector<std::string> changed_originals() const {
        return kind_ == Kind::copy ? copy_.changed_originals(started_at_)
                                   : std::vector<std::string>();
    }

  private:
    bool make_overlay();
    void make_copy();
    int run_in_first_view(const std::vector<std::string>& command, const RunOptions& options);
    [[noreturn]] void refuse_unmounted() const;
    void check_that_copy_is_reached(const std::vector<std::string>& command) const;
    void check_that_copy_was_not_left() const;

    const Say say_;
    const std::filesystem::path folder_, scratch_;
    FolderCopy copy_;
    FolderListing listing_;
    std::chrono::system_clock::time_point started_at_, copied_at_;
    Kind kind_ = Kind::overlay;
    bool is_trusted_ =
        false;  // It can set "trusted." attributes, which renaming a directory needs.
    std::string why_unmounted_ = "this system allows no private mount";
};

const char* name_of(PrivateView::Kind kind);

}  // namespace cinnabar::tool
