// Makes a system call without passing any function that the crash tester or a program replaces.
#pragma once

#include <sys/syscall.h>
#include <unistd.h>

#include <array>
#include <cerrno>

namespace cinnabar::os {

using SystemCallArguments = std::array<long, 6>;

// Like syscall(), it returns -1 and sets errno on failure.
inline long direct_system_call(long number, const SystemCallArguments& arguments) {
#if defined(__x86_64__)
    constexpr long kErrorsMax = 4095;
    asm volatile("mov %4, %%r10; mov %5, %%r8; mov %6, %%r9; syscall"
                 : "+a"(number)
                 : "D"(arguments[0]), "S"(arguments[1]), "d"(arguments[2]), "rm"(arguments[3]),
                   "rm"(arguments[4]), "rm"(arguments[5])
                 : "rcx", "r8", "r9", "r10", "r11", "memory");
    if (number >= 0 || number < -kErrorsMax) return number;
    errno = static_cast<int>(-number);
    return -1;
#else  // Only the crash tester's tracer of instructions replaces syscall().
    return ::syscall(number, arguments[0], arguments[1], arguments[2], arguments[3], arguments[4],
                     arguments[5]);
#endif
}

}  // namespace cinnabar::os
