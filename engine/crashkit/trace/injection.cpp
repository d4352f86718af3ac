#include "crashkit/trace/injection.hpp"

#include <elf.h>
#include <fcntl.h>
#include <sys/ptrace.h>
#include <sys/uio.h>
#include <sys/user.h>

#include <array>
#include <climits>
#include <cstddef>
#include <cstring>
#include <utility>

#include "crashkit/trace/failures.hpp"
#include "crashkit/trace/unlocked.hpp"

namespace cinnabar::crash {

namespace {

constexpr uint64_t kCachePageBytes = 4096;
constexpr size_t kWordBytes = sizeof(uint64_t);
[[maybe_unused]] constexpr int64_t kRestartWithoutHandler =
    514;  // The kernel calls it ERESTARTNOHAND.

// A thread may be killed at any moment. Its end is then reported next.
template <class T>
void transfer(__ptrace_request request, pid_t thread, long kind, T& value) {
    iovec buffer{&value, sizeof value};
    if (::ptrace(request, thread, kind, &buffer) != 0 && errno != ESRCH)
        throw_system_error("cannot change a system call of the workload");
}

user_regs_struct registers_of(pid_t thread) {
    user_regs_struct registers = {};
    transfer(PTRACE_GETREGSET, thread, NT_PRSTATUS, registers);
    return registers;
}

template <class Change>
void change_registers(pid_t thread, const Change& change) {
    user_regs_struct registers = registers_of(thread);
    change(registers);
    transfer(PTRACE_SETREGSET, thread, NT_PRSTATUS, registers);
}

// Returns the former value.
uint64_t exchange_argument(pid_t thread, size_t index, uint64_t value) {
    change_registers(thread, [&](user_regs_struct& registers) {
#if defined(__x86_64__)
        const std::array all = {&registers.rdi, &registers.rsi, &registers.rdx, &registers.r10};
        value = std::exchange(*all.at(index), value);
#else
        value = std::exchange(registers.regs[index], value);
#endif
    });
    return value;
}

// The thread's code may use the stack down to this address.
uint64_t end_of_used_stack(pid_t thread) {
#if defined(__x86_64__)
    constexpr uint64_t kRedZoneBytes = 128;
    return registers_of(thread).rsp - kRedZoneBytes;
#else
    return registers_of(thread).sp;
#endif
}

// Linux stops a write only between pages. A small append, or a write into zeros, is halved anyway,
// because it may cross a page in another run. Zero means that the write cannot be made shorter.
uint64_t shortened_length(const FileCall& call, uint64_t length) {
    const uint64_t first = kCachePageBytes - call.offset % kCachePageBytes;
    if (first < length) return first + (length - first) / 2 / kCachePageBytes * kCachePageBytes;
    const std::string zeros(length, '\0');
    std::string old = zeros;
    if ((call.flags & O_DIRECT) != 0 || ::pread(open_to_read(call.handle).get(), old.data(), length,
                                                static_cast<off_t>(call.offset)) < 0)
        return 0;
    return old == zeros ? length / 2 : 0;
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

std::function<void()> replace_argument(pid_t thread, size_t index, uint64_t value) {
    return [=, former = exchange_argument(thread, index, value)] {
        exchange_argument(thread, index, former);
    };
}

std::function<void()> replace_argument(pid_t thread, size_t index,
                                       std::span<const std::byte> bytes) {
    const uint64_t address =
        (end_of_used_stack(thread) - bytes.size()) / kWordBytes * kWordBytes - kWordBytes;
    write_memory(thread, address, bytes);
    return replace_argument(thread, index, address);
}

void write_memory(pid_t thread, uint64_t address, std::span<const std::byte> bytes) {
    for (size_t at = 0; at < bytes.size(); at += kWordBytes) {
        uint64_t word = 0;
        std::memcpy(&word, &bytes[at], std::min(kWordBytes, bytes.size() - at));
        ::ptrace(PTRACE_POKEDATA, thread, address + at, word);
    }
}

std::optional<InterruptedCall> interrupted_call([[maybe_unused]] pid_t thread) {
#if defined(__x86_64__)
    const user_regs_struct all = registers_of(thread);
    if (static_cast<int64_t>(all.orig_rax) >= 0 && static_cast<int64_t>(all.rax) == -EINTR)
        return InterruptedCall{all.orig_rax, {all.rdi, all.rsi, all.rdx, all.r10}, all.rip};
#endif
    return std::nullopt;
}

std::optional<uint64_t> number_of_call([[maybe_unused]] pid_t thread) {
#if defined(__x86_64__)
    if (const uint64_t number = registers_of(thread).orig_rax; static_cast<int64_t>(number) >= 0)
        return number;
#endif
    return std::nullopt;
}

void restart_call_unless_handled([[maybe_unused]] pid_t thread) {
#if defined(__x86_64__)
    change_registers(thread, [](user_regs_struct& registers) {
        registers.rax = static_cast<uint64_t>(-kRestartWithoutHandler);
    });
#endif
}

void undo_restart([[maybe_unused]] pid_t thread, [[maybe_unused]] const InterruptedCall& call) {
#if defined(__x86_64__)
    constexpr uint64_t kInstructionBytes = 2;
    change_registers(thread, [&](user_regs_struct& registers) {
        const std::array<uint64_t, 4> arguments{registers.rdi, registers.rsi, registers.rdx,
                                                registers.r10};
        const bool will_restart = registers.rip == call.return_address &&
                                  registers.orig_rax == call.number &&
                                  registers.rax == static_cast<uint64_t>(-kRestartWithoutHandler);
        const bool has_restarted = registers.rip + kInstructionBytes == call.return_address &&
                                   registers.rax == call.number;
        if (arguments != call.arguments || !(will_restart || has_restarted)) return;
        registers.rip = call.return_address;
        registers.orig_rax = call.number;
        registers.rax = static_cast<uint64_t>(-EINTR);
    });
#endif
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
    const uint64_t count = arguments[2];
    std::vector<iovec> parts(is_vector ? std::min<uint64_t>(count, IOV_MAX) : 1, {nullptr, count});
    if (is_vector && !read_memory(thread, arguments[1], parts.data(), parts.size() * sizeof(iovec)))
        return {};
    uint64_t length = 0, last = 0;
    for (const iovec& part : parts) length += part.iov_len;
    length = shortened_length(call, length);
    if (length == 0) return {};
    while (length > parts[last].iov_len) length -= parts[last++].iov_len;
    const uint64_t address = arguments[1] + last * sizeof(iovec) + offsetof(iovec, iov_len);
    const auto pass = [=](uint64_t vectors, uint64_t last_length) {
        exchange_argument(thread, 2, is_vector ? vectors : last_length);
        if (is_vector) ::ptrace(PTRACE_POKEDATA, thread, address, last_length);
    };
    pass(last + 1, length);
    return [=, whole = parts[last].iov_len] { pass(count, whole); };
}

}  // namespace cinnabar::crash
