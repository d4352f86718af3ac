// What a report says of harm that the tracer may have done, for directories and mapped files alike.
#pragma once

namespace cinnabar::crash {

inline constexpr const char* kInterruptedWaitRemark =
    "limit: a process with several threads got a signal that it ignores, such as SIGCHLD, which "
    "can make a wait such as epoll_wait fail with EINTR while the process is traced; if the "
    "workload fails only under this command, repeat that call, or block the signal in all threads";

}  // namespace cinnabar::crash
