// Tries a system call in a child process, where it cannot harm the program.
#pragma once

#include <functional>

namespace cinnabar::os {

// Returns false if `attempt` does, if it ends the child, or if the system refuses a child. It must
// be async-signal-safe. The program gets no SIGCHLD, and its fork handlers do not run.
bool succeeds_in_child(const std::function<bool()>& attempt);

// A seccomp filter may kill the process for a system call, as systemd's do by default, and a
// process cannot read its filter. So `call` is tried in a child if there is one.
bool survives_filter(const std::function<void()>& call);

}  // namespace cinnabar::os
