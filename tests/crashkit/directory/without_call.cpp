// Runs a command in a system that refuses one system call, as a container's filter does.
//
//   without_call CALL PROGRAM ARGUMENT...
#include <seccomp.h>
#include <unistd.h>

#include <cerrno>

int main(int count, char** words) {
    if (count < 3) return 3;
    scmp_filter_ctx filter = ::seccomp_init(SCMP_ACT_ALLOW);
    if (::seccomp_rule_add(filter, SCMP_ACT_ERRNO(EPERM), ::seccomp_syscall_resolve_name(words[1]),
                           0) != 0 ||
        ::seccomp_load(filter) != 0)
        return 3;
    ::execv(words[2], words + 2);
    return 3;
}
