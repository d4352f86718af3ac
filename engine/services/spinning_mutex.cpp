#include "services/spinning_mutex.hpp"

#include <linux/futex.h>
#include <sys/syscall.h>
#include <unistd.h>

namespace cinnabar::services {

void SpinningMutex::wait_and_lock() {
    constexpr int kTurns = 200;
    for (int turn = 0; turn < kTurns; ++turn) {
        if (state_.load(std::memory_order_relaxed) == kFree && try_lock()) return;
#ifdef __x86_64__
        __builtin_ia32_pause();
#endif
    }
    while (state_.exchange(kAwaited, std::memory_order_acquire) != kFree)
        ::syscall(SYS_futex, &state_, FUTEX_WAIT_PRIVATE, kAwaited, nullptr, nullptr, 0);
}

void SpinningMutex::wake_one() {
    ::syscall(SYS_futex, &state_, FUTEX_WAKE_PRIVATE, 1, nullptr, nullptr, 0);
}

}  // namespace cinnabar::services
