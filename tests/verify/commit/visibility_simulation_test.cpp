// Commits at ledgers that are read without locks, in the cluster simulation. CINNABAR_RUNS=N sets
// the number of runs, and CINNABAR_SEED=S repeats one.
#include <gtest/gtest.h>

#include <iostream>

#include "full_suite.hpp"
#include "seeds.hpp"
#include "visibility_scenario.hpp"

namespace cinnabar::cluster {
namespace {

TEST(VisibilitySimulation, ACommitThatHasReturnedIsAtEachConnectedNode) {
    constexpr uint64_t kUsualRuns = 100;
    const uint64_t seed = from_environment("CINNABAR_SEED", 0);
    const uint64_t runs = from_environment("CINNABAR_RUNS", seed != 0         ? 1
                                                            : is_full_suite() ? 3000
                                                                              : kUsualRuns);
    const Seeds seeds = visibility_seeds(std::max(seed, uint64_t{1}), runs);
    std::cout << "CINNABAR_SEED=" << seeds.first << " CINNABAR_RUNS=" << runs << std::endl;
    Simulator simulator;
    SeedsReport report = run_seeds(in_turn(simulator), seeds);
    ASSERT_FALSE(report.failure) << text_of(report.failure);
    const uint64_t checks =
        report.counts.paths["a commit that has returned is visible at another node"];
    std::cout << checks << " checks\n";
    EXPECT_TRUE(runs < kUsualRuns || checks > 0);
}

}  // namespace
}  // namespace cinnabar::cluster
