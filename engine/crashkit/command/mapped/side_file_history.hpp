// Shows a recovery command the workload's other files as they were at a crash point.
//
// A file that has to look different is renamed to .NAME.cinnabar-kept, and its earlier content
// takes its place. The destructor puts everything back as the workload has left it.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "crashkit/command/mapped/observation.hpp"

namespace cinnabar::crash::command {

class SideFileHistory {
  public:
    // It leaves out the files that do not change after the first event.
    explicit SideFileHistory(const std::vector<Observation>& observations);
    SideFileHistory(const SideFileHistory&) = delete;
    ~SideFileHistory();

    bool empty() const { return files_.empty() && unfollowed_.empty(); }
    // Forgets all files but those that the command reads. Call it before show().
    // Errors: invalid_argument (the history of one of them is not known).
    Result<void> keep_only(const UsedPaths& used);
    // After keep_only(): the changing paths that the command uses, and that show() leaves alone.
    const std::set<std::string>& unfollowed() const { return unfollowed_; }
    // The numbers of events after which a file changes.
    std::set<uint64_t> dates() const;
    // Errors: io.
    Result<void> show(uint64_t date);

  private:
    struct File {
        std::vector<Observation> changes;  // Their dates do not fall.
        size_t applied = 0;                // So many of them have led to the content.
        std::optional<std::string> content;
        const Observation* attributes = nullptr;  // The last `resize` among them.
        bool is_replaced = false;

        bool has(Observation::Kind kind) const;
    };

    Result<void> replace(const std::string& path, File& file);
    static void put_back(const std::string& path, File& file);
    void create_folder(const std::string& path);

    std::map<std::string, File> files_;
    std::set<std::string> unfollowed_;
    std::vector<std::string> created_folders_;
};

}  // namespace cinnabar::crash::command
