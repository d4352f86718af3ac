// Notices when two programs may have communicated through the mapping of a file.
//
// The list of a process's mappings does not show that if the mapping was brief, or if one of the
// programs reads or writes the file. A segment of System V counts as a file. A reused inode number
// may make a file count as shared that is not.
#pragma once

#include <sys/stat.h>

#include <cstdint>
#include <map>
#include <string>
#include <utility>

#include "crashkit/trace/file_call.hpp"

namespace cinnabar::crash {

class MappedFiles {
  public:
    // The call is about to begin. A process has a new program number after each exec.
    void note(uint64_t program, const FileCall& call);

    // Whether any file has had both a shared mapping and a second user, in either order.
    bool are_shared() const { return are_shared_; }

  private:
    using FileId = std::pair<dev_t, ino_t>;
    struct File {
        uint64_t first_user = 0;
        bool has_second_user = false;
        bool is_mapped = false;
    };

    void note_use(uint64_t program, FileId id, bool maps);

    std::map<FileId, File> files_;
    bool are_shared_ = false;
};

// Whether a mapping is none through which programs communicate. The C library maps its locales so.
bool is_constant_mapping(const std::string& path, bool is_writable);

}  // namespace cinnabar::crash
