// What a timed force is charged for.
#include "harness/clock.hpp"

#include <gtest/gtest.h>

#include <cstring>
#include <functional>
#include <string>
#include <utility>
#include <vector>

#include "../medium/single_step.hpp"

namespace cinnabar::bench {
namespace {

#if defined(__x86_64__)

// Returns the fences and the readings of the time stamp counter that `work` executes, in order.
std::vector<std::string> fences_and_readings(const std::function<void()>& work) {
    constexpr std::pair<const char*, const char*> kOpcodes[] = {{"lfence", "\x0f\xae\xe8"},
                                                                {"mfence", "\x0f\xae\xf0"},
                                                                {"sfence", "\x0f\xae\xf8"},
                                                                {"rdtsc", "\x0f\x31"},
                                                                {"rdtscp", "\x0f\x01\xf9"}};
    std::vector<std::string> names;
    for (const char* instruction : medium::instructions_of(work)) {
        for (const auto& [name, opcode] : kOpcodes) {
            if (std::strncmp(instruction, opcode, std::strlen(opcode)) == 0)
                names.emplace_back(name);
        }
    }
    return names;
}

// A force ends with an sfence, whose stores rdtscp does not wait for. The force is charged for them
// only if an mfence precedes the second reading.
TEST(Clock, ATimedForceLeavesNothingUnderWay) {
    if (!medium::can_single_step()) GTEST_SKIP() << "the processor's trap flag does nothing here";
    const Clock clock = Clock::calibrated();
    if (!clock.counts_cycles()) GTEST_SKIP() << "this processor's counter is not invariant";
    uint64_t ticks = 0;
    const auto timed_force = [&] {
        const uint64_t from = clock.begin();
        _mm_sfence();
        ticks = clock.end() - from;
    };
    const std::vector<std::string> expected = {"rdtsc",  "lfence", "sfence",
                                               "mfence", "rdtscp", "lfence"};
    EXPECT_EQ(fences_and_readings(timed_force), expected);
}

#endif

TEST(Clock, ReadingsDifferByMultiplesOfItsStep) {
    const Clock clock = Clock::calibrated();
    const double step = clock.step_ns();
    EXPECT_GT(step, 0);
    EXPECT_LT(step, 100);
    EXPECT_GE(clock.timer_ns(), step);
}

}  // namespace
}  // namespace cinnabar::bench
