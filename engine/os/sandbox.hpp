// Calls that a filter of system calls may answer by killing the process, as those of systemd do.
//
// A process cannot read its filter, and a trial would need a child process, which another filter
// may forbid. Installing a filter needs no_new_privs or CAP_SYS_ADMIN. So a process with neither
// has got its filter from a container runtime, whose filters return errors.
#pragma once

#include <sys/types.h>

namespace cinnabar::os {

// Whether calls that need privileges or change resources, such as fchown, setpriority and mlock,
// are to be left out. CINNABAR_PRIVILEGED_CALLS=1 in the environment says that they are allowed.
bool is_hardened();

// As fchown. In a hardened process it gives EPERM instead.
int change_owner(int descriptor, uid_t user, gid_t group);

// The same for a caller that cannot do without the change. A hardened process then takes the risk,
// unless systemd has started it, or the kernel would refuse the change in any case.
int change_owner_at_risk(int descriptor, uid_t user, gid_t group);

// Gives a user the owner's rights to a private file or directory, by an access control list.
void share_with_user(int descriptor, uid_t user);

}  // namespace cinnabar::os
