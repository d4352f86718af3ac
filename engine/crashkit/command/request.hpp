// What `cinnabar crash run` is asked for.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "cinnabar/crash_directory.hpp"
#include "crashkit/mapped/record/notes.hpp"

namespace cinnabar::crash::command {

// It ends its line when it is destroyed.
using Progress = std::function<void(const std::string& text)>;

struct RunRequest {
    std::string file;  // Either this or the directory is set.
    std::string directory;
    std::string recover_command;  // Either this or the file of operations is set.
    std::string operations_file;
    std::string queries_file;
    std::string json_file;
    std::string junit_file;
    std::string accepted_file;
    std::string replay;
    std::string replayed_file;
    std::vector<std::string> workload;
    bool traces_calls_only = false;  // As for kCallsOnlyVariable.
    // A file uses only the sector size, the two time limits, `replies_acknowledge`, `keeps_going`
    // and `search`.
    DirectoryOptions options;
    std::string preload;  // The path of the library, which only a file needs.
    // These show a message, and a line of progress that the next one replaces.
    std::function<void(const std::string& text)> say;
    std::function<Progress()> new_progress;

    const std::string& tested_path() const { return directory.empty() ? file : directory; }
    const std::string& image_folder() const { return options.search.image_folder; }
    const std::string& page_folder() const { return options.search.page_folder; }
    std::string notes_folder() const { return image_folder() + "/cinnabar-run"; }
    Notes notes() const { return {notes_folder() + "/"}; }
    // Where the file is kept as it was before the run, for a replay.
    std::string before_folder() const { return image_folder() + "/cinnabar-before"; }
    // What gives the image of a replay line, for a shell. Violations are numbered from 0.
    std::string command_of(const std::string& line, size_t violation) const;
};

}  // namespace cinnabar::crash::command
