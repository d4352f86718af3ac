// System calls that the tester makes within a workload, and for which its tracer does not stop.
//
// The recorder makes them for each event, and a stop costs many times as much as the call. The
// tracer's seccomp filter recognises them by a sixth argument, which the kernel ignores.
#pragma once

#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <cstdint>
#include <optional>
#include <span>

namespace cinnabar::crash {

inline constexpr uint64_t kUntracedMarker = 0x6465'6361'7274'6E75;  // "untraced"

inline std::optional<struct stat> untraced_fstat(int file) {
    struct stat status = {};
    if (::syscall(SYS_fstat, long{file}, &status, 0L, 0L, 0L, kUntracedMarker) != 0)
        return std::nullopt;
    return status;
}

inline long untraced_pread(int file, std::span<char> to, uint64_t offset) {
    return ::syscall(SYS_pread64, long{file}, to.data(), to.size(), offset, 0L, kUntracedMarker);
}

}  // namespace cinnabar::crash
