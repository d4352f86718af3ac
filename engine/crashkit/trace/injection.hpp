// Changes the system call at whose start a traced thread has stopped.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <functional>
#include <span>

#include "crashkit/trace/file_call.hpp"

namespace cinnabar::crash {

// The call is not executed, and returns this error. Throws Error.
void fail_call(pid_t thread, int error);

// The thread has stopped before a signal. The kernel sends a traced thread even the signals that it
// ignores, and calls such as epoll_wait then fail with EINTR. This makes such a call start again,
// with its whole timeout, unless a handler runs. It does so only on x86-64. Throws Error.
void restart_call_unless_handled(pid_t thread);

// Lets a write run. The result must be called when it returns, and makes it return this error with
// the file position unchanged. It throws Error.
std::function<void()> fail_after_write(const FileCall& call, int error);

// Makes a write pass only about half of its bytes to the kernel. The result restores the thread's
// arguments, and must be called when the write returns. It is empty if the write cannot be made
// shorter. Throws Error.
std::function<void()> shorten_write(const FileCall& call, std::span<const uint64_t, 6> arguments);

}  // namespace cinnabar::crash
