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

// It is true if the capabilities are unknown.
bool has_capability(uint32_t capability) {
    __user_cap_header_struct header{_LINUX_CAPABILITY_VERSION_3, 0};
    std::array<__user_cap_data_struct, _LINUX_CAPABILITY_U32S_3> sets = {};
    return ::syscall(SYS_capget, &header, sets.data()) != 0 ||
           (sets[0].permitted & 1U << capability) != 0;
}

}  // namespace

bool is_hardened() {
    const char* const allowed = ::secure_getenv("CINNABAR_PRIVILEGED_CALLS");
    if (::prctl(PR_GET_SECCOMP) <= 0 || (allowed != nullptr && std::string_view(allowed) == "1"))
        return false;
    return ::prctl(PR_GET_NO_NEW_PRIVS, 0L, 0L, 0L, 0L) > 0 || has_capability(CAP_SYS_ADMIN);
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

int change_owner_at_risk(int descriptor, uid_t user, gid_t group) {
    if (!is_hardened() || ::secure_getenv("INVOCATION_ID") != nullptr)
        return change_owner(descriptor, user, group);
    const bool changes_own_group =
        user == static_cast<uid_t>(-1) && (group == ::getegid() || ::group_member(group) != 0);
    return changes_own_group || has_capability(CAP_CHOWN) ? ::fchown(descriptor, user, group)
                                                          : change_owner(descriptor, user, group);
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
