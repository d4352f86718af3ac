// A process that outlasts the command would change a view that has been committed.
#pragma once

#include <functional>
#include <string>

#include "os/leftover_processes.hpp"

namespace cinnabar::tool {

// Throws if such processes cannot be noticed. It only warns where the system lacks the call.
void require_orphans(const os::LeftoverProcesses& processes,
                     const std::function<void(const std::string&)>& say);
// Gives them five seconds to end, and otherwise throws `aborted`, with their names if /proc has
// them.
void wait_for(const os::LeftoverProcesses& processes);

}  // namespace cinnabar::tool
