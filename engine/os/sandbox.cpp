#include "os/sandbox.hpp"

#include <linux/capability.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <cerrno>
#include <cstdlib>
#include <string>
#include <string_view>
#include <tuple>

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

// A container's first process has the runtime's filters, and a machine's has none.
bool has_filters_of_first_process() {
    const std::string own = filters_in("/proc/self/status");
    return !own.empty() && own == filters_in("/proc/1/status");
}

bool is_service_of_systemd() {
    return ::secure_getenv("INVOCATION_ID") != nullptr;
}

bool can_install_filter() {
    return ::prctl(PR_GET_NO_NEW_PRIVS, 0L, 0L, 0L, 0L) > 0 || has_capability(CAP_SYS_ADMIN);
}

// A filter cannot see the flags of clone3. So a program that allows itself only threads answers it
// with ENOSYS, which makes glibc fall back to clone, and may be killed for a clone that starts a
// process. systemd and container runtimes give ENOSYS too, but allow that clone.
pid_t start_child(Need need) {
    std::array<uint64_t, 8> as_fork_without_signal = {};
    const long child =
        ::syscall(SYS_clone3, as_fork_without_signal.data(), sizeof as_fork_without_signal);
    if (child >= 0) return static_cast<pid_t>(child);
    if (need == Need::has_substitute && can_install_filter() && !is_service_of_systemd() &&
        !has_filters_of_first_process())
        return -1;
    return static_cast<pid_t>(::syscall(SYS_clone, 0L, 0L, 0L, 0L, 0L));
}

// A call that changes an owner. A filter may tell such calls apart.
struct OwnerCall {
    void (*try_without_effect)();
    std::atomic<bool> has_survived = false;  // A fork takes long in a large process.
};

// Runs `change`, which makes that call, unless it is needless or may kill the process.
int change_owner_with(OwnerCall& call, const struct stat& now, uid_t user, gid_t group, Need need,
                      const std::function<int()>& change) {
    constexpr auto kSameUser = static_cast<uid_t>(-1);
    constexpr auto kSameGroup = static_cast<gid_t>(-1);
    const bool keeps_user = user == now.st_uid || user == kSameUser;
    if (keeps_user && (group == now.st_gid || group == kSameGroup)) return 0;
    if (!is_hardened()) return change();
    const bool joins_own_group = keeps_user && (group == ::getegid() || ::group_member(group) != 0);
    if ((joins_own_group || has_capability(CAP_CHOWN)) &&
        (call.has_survived || survives_filter(call.try_without_effect, need))) {
        call.has_survived = true;
        return change();
    }
    errno = EPERM;
    return -1;
}

}  // namespace

bool is_hardened() {
    const char* const allowed = ::secure_getenv("CINNABAR_PRIVILEGED_CALLS");
    if (::prctl(PR_GET_SECCOMP) <= 0 || (allowed != nullptr && std::string_view(allowed) == "1"))
        return false;
    return can_install_filter() || is_service_of_systemd() || !has_filters_of_first_process();
}

bool survives_filter(const std::function<void()>& call, Need need) {
    if (!is_hardened()) return true;
    const NoSignals no_handler_runs_in_the_child;
    const NoCancellation until_the_child_has_ended;
    const pid_t child = start_child(need);
    if (child < 0) return false;
    if (child == 0) {
        ::prctl(PR_SET_DUMPABLE, 0L);  // It leaves no core file.
        call();
        ::syscall(SYS_exit_group, 0);
    }
    int status = -1;
    TEMP_FAILURE_RETRY(::waitpid(child, &status, __WALL));
    return status == 0;
}

int change_owner(int descriptor, uid_t user, gid_t group, Need need) {
    static constinit OwnerCall call{[] { ::syscall(SYS_fchown, -1, -1, -1); }};
    struct stat now = {};
    if (::fstat(descriptor, &now) != 0) return -1;
    return change_owner_with(call, now, user, group, need,
                             [&] { return ::fchown(descriptor, user, group); });
}

int change_owner_at(const char* path, uid_t user, gid_t group, Need need) {
    static constinit OwnerCall call{[] { std::ignore = ::lchown("", 0, 0); }};
    struct stat now = {};
    if (::lstat(path, &now) != 0) return -1;
    return change_owner_with(call, now, user, group, need,
                             [&] { return ::lchown(path, user, group); });
}

}  // namespace cinnabar::os
