#include "base/spinning_mutex.hpp"

#include <linux/futex.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <ctime>

namespace cinnabar {

void SpinningMutex::wait_and_lock() {
    constexpr int kTurns = 200;
    for (int turn = 0; turn < kTurns; ++turn) {
        if (state_.load(std::memory_order_relaxed) == kFree && try_lock()) return;
#ifdef __x86_64__
        __builtin_ia32_pause();
#endif
    }
    constexpr long kFirstSleepNs = 250'000, kLongestSleepNs = 16'000'000;
    timespec limit = {.tv_sec = 0, .tv_nsec = kFirstSleepNs};
    while (state_.exchange(kAwaited, std::memory_order_acquire) != kFree) {
        ::syscall(SYS_futex, &state_, FUTEX_WAIT_PRIVATE, kAwaited, &limit, nullptr, 0);
        limit.tv_nsec = std::min(2 * limit.tv_nsec, kLongestSleepNs);
    }
}

void SpinningMutex::wake_one() {
    ::syscall(SYS_futex, &state_, FUTEX_WAKE_PRIVATE, 1, nullptr, nullptr, 0);
}

}  // namespace cinnabar
