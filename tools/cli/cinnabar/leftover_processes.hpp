// The processes that a command leaves running. Each function reaps the children that have ended.
#pragma once

#include <sys/types.h>

#include <map>
#include <string>

namespace cinnabar::tool {

class LeftoverProcesses {
  public:
    // From here on, orphans among this process's descendants become its children.
    LeftoverProcesses();

    // Throws if the system has refused that. It only warns where the call does not exist.
    void require_orphans() const;
    // Gives them five seconds to end, and otherwise throws `aborted`, with their names if /proc has
    // them.
    void wait() const;
    // Returns the end of a sentence that names those which outlast five seconds, or nothing.
    std::string kill() const;
    // Their numbers and names.
    std::map<pid_t, std::string> running() const;

  private:
    std::map<pid_t, std::string> earlier_;  // A shell may have started children before its exec.
    int subreaper_errno_ = 0;
};

}  // namespace cinnabar::tool
