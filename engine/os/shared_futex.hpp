// Sleeping on a word of a file that several processes have mapped. The mapping may be read-only.
// Only the low half of the word is compared.
#pragma once

#include <linux/futex.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <bit>
#include <cerrno>
#include <chrono>
#include <cstdint>
#include <thread>

namespace cinnabar::os {

// It may return early. The timeout is less than a second.
inline void sleep_on_shared(const uint64_t& word, uint64_t seen, std::chrono::nanoseconds timeout) {
    static_assert(std::endian::native == std::endian::little);
    const timespec limit{0, timeout.count()};
    if (::syscall(SYS_futex, &word, FUTEX_WAIT, static_cast<uint32_t>(seen), &limit, nullptr, 0) !=
            0 &&
        errno != ETIMEDOUT && errno != EAGAIN)
        std::this_thread::sleep_for(timeout);
}

inline void wake_shared(const uint64_t& word) {
    ::syscall(SYS_futex, &word, FUTEX_WAKE, INT32_MAX, nullptr, nullptr, 0);
}

}  // namespace cinnabar::os
