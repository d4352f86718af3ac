#include "os/sandbox.hpp"

#include <linux/capability.h>
#include <linux/posix_acl.h>
#include <linux/posix_acl_xattr.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstdlib>
#include <string_view>

namespace cinnabar::os {

namespace {

bool is_administrator() {
    __user_cap_header_struct header{_LINUX_CAPABILITY_VERSION_3, 0};
    std::array<__user_cap_data_struct, _LINUX_CAPABILITY_U32S_3> sets = {};
    return ::syscall(SYS_capget, &header, sets.data()) != 0 ||
           (sets[0].permitted & 1U << CAP_SYS_ADMIN) != 0;
}

}  // namespace

bool is_hardened() {
    const char* const allowed = ::secure_getenv("CINNABAR_PRIVILEGED_CALLS");
    if (::prctl(PR_GET_SECCOMP) <= 0 || (allowed != nullptr && std::string_view(allowed) == "1"))
        return false;
    return ::prctl(PR_GET_NO_NEW_PRIVS, 0L, 0L, 0L, 0L) > 0 || is_administrator();
}

int change_owner(int descriptor, uid_t user, gid_t group) {
    struct stat now = {};
    if (::fstat(descriptor, &now) == 0 && (user == now.st_uid || user == static_cast<uid_t>(-1)) &&
        (group == now.st_gid || group == static_cast<gid_t>(-1)))
        return 0;
    if (!is_hardened()) return ::fchown(descriptor, user, group);
    errno = EPERM;
    return -1;
}

// The format is little-endian, as all supported processors are.
void share_with_user(int descriptor, uid_t user) {
    struct stat status = {};
    if (::fstat(descriptor, &status) != 0) return;
    const auto rights = static_cast<uint16_t>((status.st_mode & S_IRWXU) >> 6);
    constexpr auto kNoId = static_cast<uint32_t>(ACL_UNDEFINED_ID);
    const struct {
        posix_acl_xattr_header header;
        std::array<posix_acl_xattr_entry, 5> entries;
    } list{{POSIX_ACL_XATTR_VERSION},
           {{{ACL_USER_OBJ, rights, kNoId},
             {ACL_USER, rights, user},
             {ACL_GROUP_OBJ, 0, kNoId},
             {ACL_MASK, rights, kNoId},
             {ACL_OTHER, 0, kNoId}}}};
    ::fsetxattr(descriptor, "system.posix_acl_access", &list, sizeof list, 0);
}

}  // namespace cinnabar::os
