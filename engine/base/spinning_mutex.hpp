// A mutex that every commit takes for less than a microsecond, and a checkpoint for much longer.
// A waiter spins before it sleeps, because sleeping and waking cost more than several commits.
//
// A commit takes about twenty of these, so unlock() uses no locked instruction. It can therefore
// overwrite the mark of a waiter that arrives between its load and its store. For that rare case,
// a waiter sleeps with a timeout. Mutual exclusion does not depend on the mark.
#pragma once

#include <atomic>
#include <cstdint>

namespace cinnabar {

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
        const bool is_awaited = state_.load(std::memory_order_relaxed) == kAwaited;
        state_.store(kFree, std::memory_order_release);
        if (is_awaited) [[unlikely]]
            wake_one();
    }

  private:
    static constexpr uint32_t kFree = 0, kHeld = 1, kAwaited = 2;

    void wait_and_lock();
    void wake_one();

    std::atomic<uint32_t> state_ = kFree;
};

}  // namespace cinnabar
