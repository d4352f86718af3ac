// The threads of a throughput measurement: how often they call, and what ends them.
#include "harness/throughput.hpp"

#include <gtest/gtest.h>

#include <array>

#include "harness/errors.hpp"

namespace cinnabar::bench {
namespace {

constexpr uint64_t kHourNs = 3'600'000'000'000;

TEST(Throughput, EachThreadMakesItsShareOfTheCalls) {
    std::array<int, 4> calls = {};
    EXPECT_GT(measure_throughput(
                  4, kHourNs, [&](unsigned thread) { ++calls.at(thread); }, 40),
              0);
    EXPECT_EQ(calls, (std::array{10, 10, 10, 10}));
}

TEST(Throughput, AFailedCallIsThrown) {
    for (const unsigned failing : {0U, 2U}) {
        const auto operation = [&](unsigned thread) {
            if (thread == failing) throw_error(Errc::full, "no space");
        };
        const auto rate =
            catch_errors([&] { return measure_throughput(4, kHourNs, operation, 40); });
        ASSERT_FALSE(rate);
        EXPECT_EQ(rate.error().code, Errc::full);
    }
}

}  // namespace
}  // namespace cinnabar::bench
