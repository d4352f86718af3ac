// The harness: the order of the rounds, the noise warning, tables, and child processes.
#include <gtest/gtest.h>

#include <csignal>

#include "harness/child.hpp"
#include "harness/run.hpp"

namespace cinnabar::bench {
namespace {

class Harness : public testing::Test {
  protected:
    // Its slices return 1, 2, 3 and so on, times the factor.
    Case counting(char name, double factor) {
        return {{name}, [this, name, factor, count = 0]() mutable {
                    order += name;
                    return factor * ++count;
                }};
    }

    Progress silent;
    bench::Run run{silent};
    std::string order;
};

TEST_F(Harness, EachCaseFollowsEveryOther) {
    run.interleave("", {counting('a', 1), counting('b', 1), counting('c', 1)}, {6});
    EXPECT_EQ(order, "abccbabcabaccabacb");
}

TEST_F(Harness, TheWarmUpDoesNotCountAndRatiosAreWithinRounds) {
    const Samples samples = run.interleave("", {counting('a', 6), counting('b', 2)}, {3, true});
    EXPECT_EQ(samples.of("b").min(), 4);
    EXPECT_EQ(samples.of("b").size(), 3U);
    EXPECT_EQ(Json(samples.ratio("a", "b")), Json({{"q1", 3}, {"median", 3}, {"q3", 3}}));
}

TEST_F(Harness, OnlyUnsteadyRoundsAreCalledNoisy) {
    run.interleave("", {{"slow", [] { return 1; }}, {"fast", [] { return 100; }}}, {5});
    EXPECT_EQ(run.report({}, "").text.find("NOISY"), std::string::npos);
    run.interleave("", {counting('a', 1)}, {40});
    EXPECT_NE(run.report({}, "").text.find("NOISY"), std::string::npos);
}

TEST_F(Harness, ASignalEndsTheRunBeforeTheNextSlice) {
    const Case signalling{"s", [] { return ::raise(SIGTERM); }};
    const auto done = catch_errors([&] {
        run.interleave("", {signalling, counting('a', 1)}, {2});
    });
    ASSERT_FALSE(done);
    EXPECT_EQ(done.error().code, Errc::failed);
    EXPECT_EQ(order, "");
}

TEST_F(Harness, ATableHasTheRowsWithAllItsKeys) {
    const Json rows = {{{"name", "one"}, {"ns", 12'000}, {"ratio", Quartiles{1, 1.5, 20}}},
                       {{"name", "lacks a key"}, {"ns", 1}},
                       {{"name", "second"}, {"ns", 5}, {"ratio", nullptr}}};
    EXPECT_EQ(
        table(rows, {{"case", "name"}, {"time", "ns", as_duration}, {"ratio", "ratio", as_spread}}),
        "case      time                ratio\n"
        "one      12 us  1.50 (1.00 to 20.0)\n"
        "second  5.0 ns                    -\n");
}

TEST_F(Harness, AChildAnswersAndItsEndIsAnError) {
    const Child child([](const Channel& parent) {
        parent.send_text(std::string(parent.receive<size_t>(), 'x'));
        ::raise(SIGKILL);
    });
    child.send(size_t{1} << 20);
    EXPECT_EQ(child.receive_text(), std::string(size_t{1} << 20, 'x'));
    const auto more = catch_errors([&] { return child.receive<int>(); });
    ASSERT_FALSE(more);
    EXPECT_EQ(more.error().message, "a process of the benchmark ended by Killed");
}

}  // namespace
}  // namespace cinnabar::bench
