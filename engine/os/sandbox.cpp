#include "os/sandbox.hpp"

#include <linux/capability.h>
#include <linux/posix_acl.h>
#include <linux/posix_acl_xattr.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstdlib>
#include <string>
#include <string_view>

#include "os/file.hpp"
#include "os/thread.hpp"

namespace cinnabar::os {

namespace {

// It is true if the capabilities are unknown.
bool has_capability(uint32_t capability) {
    __user_cap_header_struct header{_LINUX_CAPABILITY_VERSION_3, 0};
    std::array<__user_cap_data_struct, _LINUX_CAPABILITY_U32S_3> sets = {};
    return ::syscall(SYS_capget, &header, sets.data()) != 0 ||
           (sets[0].permitted & 1U << capability) != 0;
}

// Returns the lines with the mode and the number of a process's filters, or nothing.
std::string filters_in(const char* status_file) {
    std::string text(16 << 10, '\0');
    const File file = File::open_quietly(status_file);
    text.resize(file.read(0, std::as_writable_bytes(std::span(text))).value_or(0));
    const size_t first = text.find("\nSeccomp");
    if (first == std::string::npos) return {};
    return text.substr(first, text.find('\n', text.rfind("\nSeccomp") + 1) - first);
}

// A container's first process has the runtime's filter and no other, and a machine's has none.
bool has_only_filter_of_container() {
    const std::string own = filters_in("/proc/self/status");
    if (::getpid() == 1) return own.ends_with("filters:\t1");
    return !own.empty() && own == filters_in("/proc/1/status");
}

// A filter cannot see the flags of clone3. So one that allows only threads answers it with ENOSYS,
// which makes glibc fall back to clone, and may kill for a clone that starts a process. The filters
// of systemd can give ENOSYS too, but treat threads and processes alike.
pid_t start_child() {
    std::array<uint64_t, 8> as_fork_without_signal = {};
    const long child =
        ::syscall(SYS_clone3, as_fork_without_signal.data(), sizeof as_fork_without_signal);
    if (child >= 0 || errno != ENOSYS || ::secure_getenv("INVOCATION_ID") == nullptr)
        return static_cast<pid_t>(child);
    return static_cast<pid_t>(::syscall(SYS_clone, 0L, 0L, 0L, 0L, 0L));
}

}  // namespace

bool is_hardened() {
    const char* const allowed = ::secure_getenv("CINNABAR_PRIVILEGED_CALLS");
    if (::prctl(PR_GET_SECCOMP) <= 0 || (allowed != nullptr && std::string_view(allowed) == "1"))
        return false;
    return ::prctl(PR_GET_NO_NEW_PRIVS, 0L, 0L, 0L, 0L) > 0 || has_capability(CAP_SYS_ADMIN);
}

bool survives_filter(const std::function<void()>& call) {
    if (!is_hardened()) return true;
    const NoSignals no_handler_runs_in_the_child;
    const NoCancellation until_the_child_has_ended;
    const pid_t child = start_child();
    if (child < 0) return has_only_filter_of_container();
    if (child == 0) {
        ::prctl(PR_SET_DUMPABLE, 0L);  // It leaves no core file.
        call();
        ::syscall(SYS_exit_group, 0);
    }
    int status = -1;
    TEMP_FAILURE_RETRY(::waitpid(child, &status, __WALL));
    return status == 0;
}

int change_owner(int descriptor, uid_t user, gid_t group) {
    constexpr auto kSameUser = static_cast<uid_t>(-1);
    constexpr auto kSameGroup = static_cast<gid_t>(-1);
    struct stat now = {};
    if (::fstat(descriptor, &now) != 0) return -1;
    const bool keeps_user = user == now.st_uid || user == kSameUser;
    if (keeps_user && (group == now.st_gid || group == kSameGroup)) return 0;
    const bool joins_own_group = keeps_user && (group == ::getegid() || ::group_member(group) != 0);
    if (!is_hardened() || ((joins_own_group || has_capability(CAP_CHOWN)) &&
                           survives_filter([] { ::syscall(SYS_fchown, -1, -1, -1); })))
        return ::fchown(descriptor, user, group);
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
