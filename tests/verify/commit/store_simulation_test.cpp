// Early release in the cluster simulation. CINNABAR_RUNS=N sets the number of runs, and
// CINNABAR_SEED=S repeats one.
#include <gtest/gtest.h>

#include <cstdlib>
#include <iostream>

#include "full_suite.hpp"
#include "store_scenario.hpp"
#include "store_workload.hpp"

namespace cinnabar::cluster {
namespace {

uint64_t number_in(const char* variable, uint64_t otherwise) {
    const char* text = std::getenv(variable);
    return text == nullptr ? otherwise : std::strtoull(text, nullptr, 10);
}

TEST(StoreSimulation, NothingThatWasShownIsLost) {
    constexpr uint64_t kShortRuns = 400;
    const uint64_t seed = number_in("CINNABAR_SEED", 0);
    const uint64_t runs = number_in("CINNABAR_RUNS", seed != 0         ? 1
                                                     : is_full_suite() ? 10'000
                                                                       : kShortRuns);
    const Seeds seeds = store_seeds(std::max(seed, uint64_t{1}), runs);
    std::cout << "CINNABAR_SEED=" << seeds.first << " CINNABAR_RUNS=" << runs << std::endl;
    Simulator simulator;
    const SeedsReport report = run_seeds(in_turn(simulator), seeds);
    std::string time_line;
    for (const std::string& line : report.failure.time_line) time_line += "\n" + line;
    ASSERT_FALSE(report.failure) << report.failure.where << ": " << report.failure.what
                                 << time_line;
    std::cout << report.committed << " commits, " << report.aborted << " aborts, "
              << report.counts.crashes << " crashes\n";
    if (runs < kShortRuns) return;
    for (const std::string& path : early_release_paths())
        EXPECT_TRUE(report.counts.paths.contains(path)) << path;
}

TEST(StoreSimulation, OneSeedIsOneStory) {
    const Seeds seeds = store_seeds(1, 1);
    Simulator simulator;
    for (uint64_t seed = 1; seed <= 3; ++seed) {
        Scenario scenario = draw_scenario(seed, seeds.nodes, seeds.transactions);
        seeds.adapt(scenario);
        const Report first = simulator.play(scenario, true);
        EXPECT_GT(first.story.size(), 100U);
        EXPECT_EQ(time_line(first), time_line(simulator.play(scenario, true)));
    }
}

}  // namespace
}  // namespace cinnabar::cluster
