#include "os/trial.hpp"

#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>

#include "os/thread.hpp"

namespace cinnabar::os {

bool succeeds_in_child(const std::function<bool()>& attempt) {
    const NoSignals no_handler_runs_in_the_child;
    const NoCancellation until_the_child_has_ended;
    const auto child = static_cast<pid_t>(::syscall(SYS_clone, 0L, 0L, 0L, 0L, 0L));
    if (child == 0) ::syscall(SYS_exit_group, attempt() ? 0 : 1);
    int status = -1;
    if (child > 0) TEMP_FAILURE_RETRY(::waitpid(child, &status, __WALL));
    return status == 0;
}

bool survives_filter(const std::function<void()>& call) {
    return ::prctl(PR_GET_SECCOMP) <= 0 || succeeds_in_child([&] {
               ::prctl(PR_SET_DUMPABLE, 0L);  // It leaves no core file.
               call();
               return true;
           });
}

}  // namespace cinnabar::os
