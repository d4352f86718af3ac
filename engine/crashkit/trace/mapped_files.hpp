// Notices when one program may have seen what another has stored through the mapping of a file.
//
// The list of a process's mappings does not show that if the mapping was brief, or if the program
// read the file. A segment of System V counts as a file. A reused inode number may make files count
// as shared that are not.
#pragma once

#include <sys/stat.h>

#include <map>
#include <utility>

#include "crashkit/trace/file_call.hpp"

namespace cinnabar::crash {

class MappedFiles {
  public:
    // The call is about to make a shared mapping.
    void note_mapping(pid_t process, const FileCall& call);
    void note_read(pid_t process, const struct stat& status);
    // What the process does from now on is done by another program.
    void note_exec(pid_t process);

    // Whether any file with a writable mapping has had a second user. It stays true.
    bool are_shared() const { return are_shared_; }

  private:
    struct File {
        pid_t only_mapper = 0;  // It is 0 if any further use is that of another program.
        bool is_writable = false;
    };

    std::map<std::pair<dev_t, ino_t>, File> files_;
    bool are_shared_ = false;
};

}  // namespace cinnabar::crash
