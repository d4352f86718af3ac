// The files that a test's path names, until the workload has chosen one of them by a flush. The
// path is that of a file, or of a directory. For each file this keeps what it held when it was
// first mapped, which counts as durable. Any thread may use it.
#pragma once

#include <sys/stat.h>

#include <array>
#include <map>
#include <mutex>
#include <set>
#include <string_view>

#include "cinnabar/result.hpp"
#include "crashkit/mapped/record/file_before.hpp"
#include "crashkit/mapped/record/process_mappings.hpp"

namespace cinnabar::crash {

class CandidateFiles {
  public:
    // A file that this process has mapped already counts with its present content.
    explicit CandidateFiles(const std::string& path);
    // In a child: takes over what the parent has noted before the fork.
    void inherit(const CandidateFiles& of_parent);

    // The paths are as in a ProcessMapping.
    bool includes(std::string_view path) const;
    bool includes_descriptor(int file) const;
    bool was_in_directory(const std::string& path) const { return were_there_.contains(path); }
    bool is_in_memory() const { return !descriptor_path_.empty(); }
    std::string openable(const std::string& path) const {
        return is_in_memory() ? descriptor_path_ : path;
    }

    // A writable shared mapping of any file was just made.
    void note_mapping(int file, const void* at);
    std::optional<ProcessMapping> first_mapping(const struct stat& file) const;
    std::vector<ProcessMapping> first_mappings() const;
    // It can be called once. Errors: io (no memory), invalid_argument (the content is unknown).
    Result<FileContent> take_first_content(const struct stat& file, const std::string& name);

  private:
    using FileNumber = std::pair<dev_t, ino_t>;
    struct Noted {
        std::map<FileNumber, FileContent> contents;  // It is null if memory ran out.
        std::map<FileNumber, ProcessMapping> mappings;
        std::array<FileNumber, 256> others = {};  // The last files that had other names.
        size_t other_count = 0;
    };

    std::string path_;             // It has no links.
    std::string descriptor_path_;  // A file in memory opens only by this one.
    bool is_directory_ = false;
    std::set<std::string> were_there_;
    FileContent before_;  // The content before the workload, if there was a file.
    struct stat status_before_ = {};
    mutable std::mutex mutex_;  // It guards the rest.
    Noted noted_;
};

}  // namespace cinnabar::crash
