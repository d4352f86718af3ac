// Calls that a filter of system calls may answer by killing the process, as those of systemd do.
//
// A process cannot read its filter, and a trial would need a child process, which another filter
// may forbid. So the library decides by what surrounds the filter. systemd sets no_new_privs for a
// service without privilege. The filters of container runtimes allow these calls, or return errors.
#pragma once

#include <sys/types.h>

namespace cinnabar::os {

// Whether the process has a filter and no_new_privs.
bool is_hardened();

// As fchown. In a hardened process it gives EPERM instead, unless the capabilities have been
// reduced and CAP_CHOWN was left among them.
int change_owner(int descriptor, uid_t user, gid_t group);

}  // namespace cinnabar::os
