// The shared memory that UCX may use.
//
// UCX's transport `posix` names a segment by a descriptor number of its owner, and the peer maps
// that number when it first needs the segment. By then the owner may have given the number to a
// pool. The transport `sysv` cannot name a file, and the kernel frees its segments after a kill.
#pragma once

#include <set>
#include <string>

#include "cinnabar/result.hpp"

namespace cinnabar::ipc {

// Takes a value of UCX_TLS, and returns one that has `sysv` in the place of `posix`.
std::string without_posix(const std::string& transports);

// UCX lets the whole group attach its System V segments. Create this object before them, and keep
// other threads from forking or creating segments while it exists.
class NewSegments {
  public:
    NewSegments();
    // Errors: permission (another process has attached one first).
    Result<void> restrict_to_owner() const;

  private:
    const std::set<int> earlier_;
};

}  // namespace cinnabar::ipc
