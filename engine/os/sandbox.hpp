// Calls that a filter of system calls may answer by killing the process, as those of systemd do.
//
// A process cannot read its filter. Only a container runtime's is known to return errors. A process
// has no other if it could not install one, and has the same filters as the first process.
#pragma once

#include <sys/types.h>

#include <functional>

namespace cinnabar::os {

// Whether the process has a filter that may kill it. It then leaves out the calls that it can do
// without, such as setpriority and mlock. CINNABAR_PRIVILEGED_CALLS=1 in the environment says that
// the filter kills for none of our calls.
bool is_hardened();

// A filter that refuses clone3 may kill the process for a trial. Only an essential call risks that.
enum class Need { has_substitute, essential };

// Whether a call is known to be harmless. A hardened process tries it in a child. The call must be
// async-signal-safe. The program gets no SIGCHLD, and its fork handlers do not run.
bool survives_filter(const std::function<void()>& call, Need need);

// As fchown. It gives EPERM if the filter may kill for that. It starts no child if nothing would
// change, or if the kernel would refuse the change.
int change_owner(int descriptor, uid_t user, gid_t group, Need need);
// The same for lchown, which has a trial of its own.
int change_owner_at(const char* path, uid_t user, gid_t group, Need need);

}  // namespace cinnabar::os
