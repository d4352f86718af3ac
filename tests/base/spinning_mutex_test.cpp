// Tests that a SpinningMutex excludes, and that no waiter is left asleep.
#include "base/spinning_mutex.hpp"

#include <gtest/gtest.h>

#include <chrono>
#include <mutex>
#include <thread>
#include <vector>

namespace cinnabar {
namespace {

// Some holders sleep, so that the other threads do more than spin.
TEST(SpinningMutex, LosesNoIncrementOfManyThreads) {
    constexpr int kThreads = 8, kIncrements = 20'000;
    SpinningMutex mutex;
    int total = 0;
    const auto count = [&] {
        for (int increment = 0; increment < kIncrements; ++increment) {
            const std::lock_guard guard(mutex);
            const int before = total;
            if (increment % 1000 == 0) std::this_thread::sleep_for(std::chrono::microseconds(100));
            total = before + 1;
        }
    };
    std::vector<std::jthread> threads(kThreads);
    for (std::jthread& thread : threads) thread = std::jthread(count);
    threads.clear();
    EXPECT_EQ(total, kThreads * kIncrements);
}

}  // namespace
}  // namespace cinnabar
