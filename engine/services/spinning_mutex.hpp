// A mutex that every commit takes for less than a microsecond, and a checkpoint for much longer.
// A waiter spins before it sleeps, because sleeping and waking cost more than several commits.
#pragma once

#include <atomic>
#include <cstdint>

namespace cinnabar::services {

class SpinningMutex {
  public:
    void lock() {
        if (!try_lock()) [[unlikely]]
            wait_and_lock();
    }
    bool try_lock() {
        uint32_t expected = kFree;
        return state_.compare_exchange_strong(expected, kHeld, std::memory_order_acquire);
    }
    void unlock() {
        if (state_.exchange(kFree, std::memory_order_release) == kAwaited) [[unlikely]]
            wake_one();
    }

  private:
    static constexpr uint32_t kFree = 0, kHeld = 1, kAwaited = 2;

    void wait_and_lock();
    void wake_one();

    std::atomic<uint32_t> state_ = kFree;
};

}  // namespace cinnabar::services
