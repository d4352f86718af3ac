// Reaches the files that a workload has made unreadable to their owner.
#pragma once

#include <string>

#include "os/file.hpp"

namespace cinnabar::crash {

// While it exists, the file or directory has these permissions for its owner, if that is the
// caller.
class Unlocked {
  public:
    Unlocked(const std::string& path, mode_t permissions);
    Unlocked(const Unlocked&) = delete;
    Unlocked& operator=(const Unlocked&) = delete;
    ~Unlocked();

  private:
    std::string path_;  // It is empty if nothing was changed.
    mode_t mode_ = 0;
};

// Also opens a file of the caller's that may only be written. Sets errno if it fails.
os::Descriptor open_to_read(const std::string& path);

}  // namespace cinnabar::crash
