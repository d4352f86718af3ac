// The threads of a throughput measurement: how often they call, and what ends them.
#include "force/throughput.hpp"

#include <gtest/gtest.h>

#include <array>

namespace cinnabar::bench {
namespace {

constexpr uint64_t kHourNs = 3'600'000'000'000;

TEST(Throughput, EachThreadMakesItsShareOfTheCalls) {
    std::array<int, 4> calls = {};
    const auto rate = measure_throughput(4, kHourNs, 40, [&](unsigned thread) {
        ++calls.at(thread);
        return Result<void>{};
    });
    ASSERT_TRUE(rate);
    EXPECT_GT(*rate, 0);
    EXPECT_EQ(calls, (std::array{10, 10, 10, 10}));
}

TEST(Throughput, AFailedCallIsTheResult) {
    const auto rate = measure_throughput(4, kHourNs, 40, [](unsigned thread) -> Result<void> {
        if (thread == 2) return fail(Errc::full, "no space");
        return {};
    });
    ASSERT_FALSE(rate);
    EXPECT_EQ(rate.error().code, Errc::full);
}

}  // namespace
}  // namespace cinnabar::bench
