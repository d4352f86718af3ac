// How often Backoff tries, for different rates of failures.
#include "base/backoff.hpp"

#include <gtest/gtest.h>

namespace cinnabar {
namespace {

TEST(Backoff, TriesEveryTimeOnlyWhileFailuresAreRare) {
    using Failure = Backoff::Failure;
    const auto attempts_if_failing_every = [](int period, Failure failure = Failure::costly) {
        Backoff backoff(failure);
        for (int burst = 0; burst < 10 && failure == Failure::cheap; ++burst) backoff.record(false);
        int attempts = 0;
        for (int occasion = 0; occasion < 10'000; ++occasion)
            if (backoff.should_try()) backoff.record(++attempts % period != 0);
        return attempts;
    };
    EXPECT_GT(attempts_if_failing_every(100), 9'500);
    EXPECT_LT(attempts_if_failing_every(2), 200);
    EXPECT_GT(attempts_if_failing_every(30, Failure::cheap), 8'000);
    EXPECT_LT(attempts_if_failing_every(2, Failure::cheap), 200);
}

}  // namespace
}  // namespace cinnabar
