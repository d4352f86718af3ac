// Changes the system call at whose start a traced thread has stopped.
#pragma once

#include <sys/types.h>

#include <array>
#include <cstdint>
#include <functional>
#include <optional>
#include <span>

#include "crashkit/trace/file_call.hpp"

namespace cinnabar::crash {

// The call is not executed, and returns this error. Throws Error.
void fail_call(pid_t thread, int error);

// The argument with this index becomes the value, or the address of a copy of the bytes. The result
// restores it, and must be called when the call returns. Throws Error.
std::function<void()> replace_argument(pid_t thread, size_t index, uint64_t value);
std::function<void()> replace_argument(pid_t thread, size_t index,
                                       std::span<const std::byte> bytes);

struct InterruptedCall {
    uint64_t number = 0;
    std::array<uint64_t, 4> arguments = {};
    uint64_t return_address = 0;
};
// These three are for a thread that has stopped before a signal. The first returns the call that
// has failed with EINTR, but only on x86-64. All throw Error.
std::optional<InterruptedCall> interrupted_call(pid_t thread);
void restart_call_unless_handled(pid_t thread);
// If the thread is about to make this call again, the call fails with EINTR instead.
void undo_restart(pid_t thread, const InterruptedCall& call);

// The call at whose start or end a thread has stopped, but only on x86-64. Throws Error.
std::optional<uint64_t> number_of_call(pid_t thread);

// It writes whole words, and ignores a failure.
void write_memory(pid_t thread, uint64_t address, std::span<const std::byte> bytes);

// Lets a write run. The result must be called when it returns, and makes it return this error with
// the file position unchanged. It throws Error.
std::function<void()> fail_after_write(const FileCall& call, int error);

// Makes a write pass only about half of its bytes to the kernel. The result restores the thread's
// arguments, and must be called when the write returns. It is empty if the write cannot be made
// shorter. Throws Error.
std::function<void()> shorten_write(const FileCall& call, std::span<const uint64_t, 6> arguments);

}  // namespace cinnabar::crash
