// The simulation notices each way in which a commit could return before it is visible.
#include <gtest/gtest.h>

#include "commit/mutant.hpp"
#include "visibility_scenario.hpp"

namespace cinnabar::cluster {
namespace {

class VisibilityMutant : public testing::Test {
  protected:
    void TearDown() override { commit::switched_on = commit::Mutant::none; }

    void expect_noticed(commit::Mutant mutant) {
        commit::switched_on = mutant;
        const SeedsReport report = run_seeds(in_turn(simulator_), visibility_seeds(1, 2000));
        EXPECT_NE(report.failure.what.find("has not applied a commit that has returned"),
                  std::string::npos)
            << "in " << report.runs << " runs: " << report.failure.what;
    }

    Simulator simulator_;
};

TEST_F(VisibilityMutant, TheMachineMustWait) {
    expect_noticed(commit::Mutant::applies_not_awaited);
}

TEST_F(VisibilityMutant, TheShortPathMustWait) {
    expect_noticed(commit::Mutant::short_applies_not_awaited);
}

TEST_F(VisibilityMutant, AnOwnerThatInquiresMustWait) {
    expect_noticed(commit::Mutant::owner_answered_early);
}

}  // namespace
}  // namespace cinnabar::cluster
