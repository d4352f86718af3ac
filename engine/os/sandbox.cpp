#include "os/sandbox.hpp"

#include <linux/capability.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <array>
#include <cerrno>

namespace cinnabar::os {

namespace {

bool was_left_chown() {
    __user_cap_header_struct header{_LINUX_CAPABILITY_VERSION_3, 0};
    std::array<__user_cap_data_struct, _LINUX_CAPABILITY_U32S_3> sets = {};
    constexpr uint32_t kChown = 1U << CAP_CHOWN, kAdmin = 1U << CAP_SYS_ADMIN;
    return ::syscall(SYS_capget, &header, sets.data()) == 0 &&
           (sets[0].effective & (kChown | kAdmin)) == kChown;
}

}  // namespace

bool is_hardened() {
    return ::prctl(PR_GET_SECCOMP) > 0 && ::prctl(PR_GET_NO_NEW_PRIVS, 0L, 0L, 0L, 0L) > 0;
}

int change_owner(int descriptor, uid_t user, gid_t group) {
    struct stat now = {};
    if (::fstat(descriptor, &now) == 0 && (user == now.st_uid || user == static_cast<uid_t>(-1)) &&
        (group == now.st_gid || group == static_cast<gid_t>(-1)))
        return 0;
    if (!is_hardened() || was_left_chown()) return ::fchown(descriptor, user, group);
    errno = EPERM;
    return -1;
}

}  // namespace cinnabar::os
