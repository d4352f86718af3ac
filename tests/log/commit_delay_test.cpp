// When a sync is put off for further forces.
#include "log/write/commit_delay.hpp"

#include <gtest/gtest.h>

namespace cinnabar::log {
namespace {

int delays_among(int syncs, CommitDelay& delay, bool forces_come) {
    int delays = 0;
    while (syncs-- > 0)
        delay.consider([&](std::chrono::nanoseconds) {
            ++delays;
            return forces_come;
        });
    return delays;
}

TEST(CommitDelay, IsRareWhileItIsInVainAndReturnsWhenItPays) {
    CommitDelay delay;
    EXPECT_EQ(delays_among(100, delay, true), 100);
    EXPECT_LT(delays_among(1000, delay, false), 25);
    EXPECT_GT(delays_among(1000, delay, true), 900);
}

TEST(CommitDelay, IsShorterThanASync) {
    CommitDelay delay;
    for (const auto& [sync_us, limit_us] : {std::pair(30, 15), {5000, 100}}) {
        delay.note_sync(std::chrono::microseconds(sync_us));
        std::chrono::nanoseconds given{0};
        delay.consider([&](std::chrono::nanoseconds limit) {
            given = limit;
            return true;
        });
        EXPECT_EQ(given, std::chrono::microseconds(limit_us));
    }
}

}  // namespace
}  // namespace cinnabar::log
