// The processes that a command leaves running. Each function reaps the children that have ended.
#pragma once

#include <sys/types.h>

#include <map>
#include <string>

namespace cinnabar::os {

class LeftoverProcesses {
  public:
    // From here on, orphans among this process's descendants become its children.
    LeftoverProcesses();

    // The error with which the system has refused that, or 0.
    int refusal() const { return subreaper_errno_; }
    // Whether there is a child, but /proc shows none.
    static bool has_hidden();
    // Returns the end of a sentence that names those which outlast five seconds, or nothing.
    std::string kill() const;
    // Their numbers and names.
    std::map<pid_t, std::string> running() const;

  private:
    std::map<pid_t, std::string> earlier_;  // A shell may have started children before its exec.
    int subreaper_errno_ = 0;
};

}  // namespace cinnabar::os
