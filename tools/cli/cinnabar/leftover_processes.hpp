// The processes that a command leaves running. They may still change its private view.
#pragma once

#include <sys/types.h>

#include <map>
#include <string>

namespace cinnabar::tool {

class LeftoverProcesses {
  public:
    // From here on, orphans among this process's descendants become its children.
    LeftoverProcesses();

    // Gives them five seconds to end, and otherwise throws `aborted` with their names.
    void wait() const;

  private:
    std::map<pid_t, std::string> earlier_;  // A shell may have started children before its exec.
};

}  // namespace cinnabar::tool
