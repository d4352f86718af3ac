// What a report says of harm that the tracer may have done, for directories and mapped files alike.
#pragma once

namespace cinnabar::crash {

inline constexpr const char* kInterruptedWaitRemark =
    "limit: while a process with several threads is traced, another thread may take the main "
    "thread's signal, and an ignored signal such as SIGCHLD can make a wait fail with EINTR; "
    "if the workload or the recovery fails only under this command, block signals in its other "
    "threads, and repeat that wait";

}  // namespace cinnabar::crash
