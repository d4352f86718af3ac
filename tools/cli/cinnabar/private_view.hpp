// Runs a command against a private view of a folder, so that the folder itself does not change.
#pragma once

#include <filesystem>
#include <string>
#include <vector>

namespace cinnabar::tool {

// Its methods throw an Error or a std::filesystem::filesystem_error.
class PrivateView {
  public:
    enum class Kind {
        overlay,       // An overlayfs is mounted over the folder, for the command alone.
        mounted_copy,  // A copy is mounted there.
        copy,          // There is no mount. The command gets the path of a copy.
    };

    // `folder` is canonical. The view is kept in its staging subdirectory, which must exist. What a
    // killed run has left there is deleted.
    explicit PrivateView(std::filesystem::path folder);
    PrivateView(const PrivateView&) = delete;
    ~PrivateView();

    // Runs the command with the first kind of view from `first` on that the system allows, and
    // returns its wait status. A signal that an Interruption has noted is passed on as SIGTERM.
    int run(const std::vector<std::string>& command, Kind first, bool output_to_stderr);

    Kind kind() const { return kind_; }
    // The upper layer of the overlay, or the copy.
    std::filesystem::path result() const { return scratch_ / "result"; }

  private:
    bool make_overlay() const;
    void make_copy() const;
    void check_that_copy_is_reached(const std::vector<std::string>& command) const;

    const std::filesystem::path folder_, scratch_;
    Kind kind_ = Kind::overlay;
};

const char* name_of(PrivateView::Kind kind);

}  // namespace cinnabar::tool
