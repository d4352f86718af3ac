// Paced forces, on a clock that only the tests advance.
#include "device/pace.hpp"

#include <gtest/gtest.h>

#include <set>

#include "device/latencies.hpp"
#include "harness/errors.hpp"

namespace cinnabar::bench {
namespace {

constexpr uint64_t kMs = 1'000'000, kSecond = 1000 * kMs;

// Returns the row of one writer's turn. `cost_ns` gives the time of a force from its number.
Json play_turn(uint64_t per_s, uint64_t length_ns, const std::function<uint64_t(int)>& cost_ns) {
    uint64_t now = 77 * kSecond;
    Latencies times(now, 10);
    Schedule schedule(per_s, length_ns,
                      [&](uint64_t due_ns, uint64_t at_ns) { times.add_given_up(due_ns, at_ns); });
    for (int number = 0; const auto due_ns = schedule.take(now); ++number) {
        const uint64_t began = std::max(now, *due_ns);
        now = began + cost_ns(number);
        times.add(*due_ns, began, now);
    }
    times.end_turn();
    Json row = times.to_json();
    row["lasted_ns"] = std::max(now, schedule.end_ns()) - schedule.start_ns();
    return row;
}

TEST(Pace, WaitingForTheNextForceIsNoLatency) {
    for (const uint64_t per_s : {3U, 300U, 6000U}) {
        const Json row = play_turn(per_s, kSecond, [](int) { return 50'000; });
        EXPECT_EQ(row["forces_timed"], per_s);
        EXPECT_EQ(row["force_ns_max"], 50'000);
        EXPECT_EQ(row["lasted_ns"], kSecond);
        EXPECT_EQ(row["rounds_behind"], 0);
    }
}

TEST(Pace, AStallCountsForEveryForceThatWasDueMeanwhile) {
    const Json row = play_turn(1000, kSecond, [](int n) { return n == 100 ? 200 * kMs : 1000; });
    EXPECT_EQ(row["forces_timed"], 1000);
    EXPECT_GE(row["force_ns_p99"], 189 * kMs);
    EXPECT_LT(row["call_ns_p99"], 1100);
    EXPECT_EQ(row["forces_given_up"], 0);
}

TEST(Pace, AStallAtTheEndOfATurnIsCaughtUpWith) {
    const Json row = play_turn(1000, kSecond, [](int n) { return n == 999 ? 200 * kMs : 1000; });
    EXPECT_EQ(row["forces_timed"], 1200);
    EXPECT_EQ(row["forces_given_up"], 0);
}

TEST(Pace, AStallThatOutlastsTheTurnIsNotOmitted) {
    const Json row = play_turn(1000, 100 * kMs, [](int n) { return n == 10 ? 2 * kSecond : 1000; });
    EXPECT_EQ(row["forces_timed"], 2010);
    EXPECT_EQ(row["forces_given_up"], 1999);
    EXPECT_GE(row["force_ns_p50"], 990 * kMs);
}

TEST(Pace, ARateThatCannotBeMetEndsInTimeAndSaysSo) {
    for (const uint64_t cost_ns : {kMs + kMs / 100, 50 * kMs}) {
        const Json row = play_turn(1000, kSecond, [&](int) { return cost_ns; });
        EXPECT_LE(row["lasted_ns"], 1500 * kMs + cost_ns);
        EXPECT_EQ(row["rounds_behind"], 1);
    }
}

TEST(Pace, AShortTurnDoesNotRaiseTheRate) {
    const Json row = play_turn(2, 100 * kMs, [](int) { return 1000; });
    EXPECT_EQ(row["forces_timed"], 1);
    EXPECT_EQ(row["lasted_ns"], 500 * kMs);
}

TEST(Pace, WritersShareOneSchedule) {
    Schedule schedule(100'000, 2 * kMs, [](uint64_t, uint64_t) {});
    std::mutex mutex;
    std::multiset<uint64_t> due;
    run_paced(8, schedule, [&](uint64_t due_ns) {
        const std::lock_guard lock(mutex);
        due.insert(due_ns);
    });
    ASSERT_EQ(due.size(), schedule.taken());
    uint64_t expected_ns = schedule.start_ns();
    for (const uint64_t due_ns : due)
        ASSERT_EQ(due_ns, std::exchange(expected_ns, due_ns + 10'000));
}

TEST(Pace, AFailedForceIsThrown) {
    Schedule schedule(1000, 5 * kMs, [](uint64_t, uint64_t) {});
    const auto rate = catch_errors([&] {
        return run_paced(4, schedule, [](uint64_t) { throw_error(Errc::full, "no space"); });
    });
    ASSERT_FALSE(rate);
    EXPECT_EQ(rate.error().code, Errc::full);
}

}  // namespace
}  // namespace cinnabar::bench
