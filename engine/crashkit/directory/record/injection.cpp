#include "crashkit/directory/record/injection.hpp"

#include <elf.h>
#include <fcntl.h>
#include <sys/ptrace.h>
#include <sys/uio.h>
#include <sys/user.h>

#include <cstddef>

#include "crashkit/directory/failures.hpp"

namespace cinnabar::crash::directory {

namespace {

constexpr uint64_t kDirectAlignment = 4096;

// A thread may be killed at any moment. Its end is then reported next.
template <class T>
void transfer(__ptrace_request request, pid_t thread, long kind, T& value) {
    iovec buffer{&value, sizeof value};
    if (::ptrace(request, thread, kind, &buffer) != 0 && errno != ESRCH)
        throw_system_error("cannot change a system call of the workload");
}

template <class Change>
void change_registers(pid_t thread, const Change& change) {
    user_regs_struct registers = {};
    transfer(PTRACE_GETREGSET, thread, NT_PRSTATUS, registers);
    change(registers);
    transfer(PTRACE_SETREGSET, thread, NT_PRSTATUS, registers);
}

void set_third_argument(pid_t thread, uint64_t value) {
    change_registers(thread, [value](user_regs_struct& registers) {
#if defined(__x86_64__)
        registers.rdx = value;
#else
        registers.regs[2] = value;
#endif
    });
}

}  // namespace

// As seccomp(2) describes, the number -1 skips the call.
void fail_call(pid_t thread, int error) {
    const auto result = static_cast<uint64_t>(-int64_t{error});
    change_registers(thread, [&](user_regs_struct& registers) {
#if defined(__x86_64__)
        registers.orig_rax = UINT64_MAX;
        registers.rax = result;
#else
        int none = -1;
        transfer(PTRACE_SETREGSET, thread, NT_ARM_SYSTEM_CALL, none);
        registers.regs[0] = result;
#endif
    });
}

std::function<void()> fail_after_write(const FileCall& call, int error) {
    const pid_t thread = call.thread, process = ancestry_of(thread).process;
    const int descriptor = call.descriptor;
    const off_t position = ::lseek(copy_of(process, descriptor).get(), 0, SEEK_CUR);
    const bool moves = !call.is("pwrite64") && !call.is("pwritev");
    return [=] {
        if (moves) ::lseek(copy_of(process, descriptor).get(), position, SEEK_SET);
        fail_call(thread, error);
    };
}

std::function<void()> shorten_write(const FileCall& call, std::span<const uint64_t, 6> arguments) {
    const pid_t thread = call.thread;
    const bool is_vector = call.is("writev") || call.is("pwritev") || call.is("pwritev2");
    if (!is_vector && !call.is("write") && !call.is("pwrite64")) return {};
    const uint64_t unit = (call.flags & O_DIRECT) != 0 ? kDirectAlignment : 1;
    const uint64_t count = arguments[2];
    if (!is_vector || count > 1) {
        const uint64_t half = is_vector ? count / 2 : count / 2 / unit * unit;
        if (half == 0) return {};
        set_third_argument(thread, half);
        return [thread, count] { set_third_argument(thread, count); };
    }
    const uint64_t address = arguments[1] + offsetof(iovec, iov_len);
    uint64_t length = 0;
    if (count == 0 || !read_memory(thread, address, &length, sizeof length) || length / 2 < unit)
        return {};
    ::ptrace(PTRACE_POKEDATA, thread, address, length / 2 / unit * unit);
    return [thread, address, length] { ::ptrace(PTRACE_POKEDATA, thread, address, length); };
}

}  // namespace cinnabar::crash::directory
