// Tests that a Completion wakes its thread, and counts it exactly.
#include "wait/completion.hpp"

#include <gtest/gtest.h>

#include <thread>
#include <vector>

namespace cinnabar {
namespace {

TEST(Completion, AWaitThatHasTimedOutLeavesNoSleeper) {
    Completion done;
    EXPECT_EQ(done.wait_until(std::chrono::steady_clock::now()), Completion::Wait::timed_out);
    Wakeups wakeups;
    done.set(wakeups);
    EXPECT_EQ(wakeups.count(), 0);
    EXPECT_EQ(done.wait(), Completion::Wait::was_set);
}

// There are more threads than bits, and half of them keep timing out.
TEST(Completion, ExactlyTheCountedSleepersAreWoken) {
    std::vector<Completion> all(300);
    std::atomic<int> woken = 0;
    std::vector<std::jthread> threads;
    threads.reserve(all.size());
    for (Completion& done : all)
        threads.emplace_back([&, is_patient = threads.size() % 2 == 0] {
            auto wait = Completion::Wait::timed_out;
            while (wait == Completion::Wait::timed_out)
                wait = is_patient ? done.wait()
                                  : done.wait_until(std::chrono::steady_clock::now() +
                                                    std::chrono::milliseconds(10));
            woken += wait == Completion::Wait::woken ? 1 : 0;
        });
    Wakeups wakeups;
    for (Completion& done : all) done.set(wakeups);
    const int counted = wakeups.count();
    wakeups.wake_all();
    threads.clear();
    EXPECT_EQ(woken, counted);
}

}  // namespace
}  // namespace cinnabar
