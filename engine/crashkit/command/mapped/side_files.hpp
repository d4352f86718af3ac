// Finds the files next to the mapped one that change while the workload runs. Crash images contain
// only the mapped file, so a missing sync of such a file goes unnoticed and deserves a remark.
#pragma once

#include <sys/types.h>

#include <map>
#include <optional>
#include <set>
#include <string>
#include <tuple>

#include "cinnabar/crash.hpp"
#include "crashkit/mapped/record/notes.hpp"

namespace cinnabar::crash::command {

// Names the first few of the paths. It returns nothing if there are none.
std::optional<Remark> remark_on(const std::set<std::string>& paths, const char* rule);

// Names the other files that the workload has mapped for writing and has left behind, anywhere.
std::optional<Remark> untested_mapped_files(const NoteList& notes);

class SideFiles {
  public:
    // Lists the directory of `file`, or `file` itself if it is a directory, before the workload.
    explicit SideFiles(const std::string& file);

    // Names the files that were created or changed since, apart from `mapped` and this process's
    // own output. Subdirectories are not searched.
    std::optional<Remark> remark(const std::string& mapped) const;

  private:
    using Version = std::tuple<ino_t, off_t, time_t, long>;  // inode, size, modification time
    std::map<std::string, Version> list() const;

    std::string directory_;
    std::map<std::string, Version> before_;
};

}  // namespace cinnabar::crash::command
