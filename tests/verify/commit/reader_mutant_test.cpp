// The simulation notices each broken rule for readers.
#include <gtest/gtest.h>

#include <iostream>

#include "commit/mutant.hpp"
#include "reader_scenario.hpp"

namespace cinnabar::cluster {
namespace {

class ReaderMutant : public testing::Test {
  protected:
    void TearDown() override { commit::switched_on = commit::Mutant::none; }

    void expect_noticed(commit::Mutant mutant) {
        commit::switched_on = mutant;
        const SeedsReport report = run_seeds(in_turn(simulator_), reader_seeds(1, 2000));
        EXPECT_TRUE(report.failure) << "in " << report.runs << " runs";
        std::cout << report.failure.where << ": " << report.failure.what.substr(0, 200) << "\n";
    }

    Simulator simulator_;
};

TEST_F(ReaderMutant, AnEarlyVoteIsNotSerialisableOverARestart) {
    commit::switched_on = commit::Mutant::reader_votes_early;
    std::string wrong;
    for (uint64_t seed = 1; wrong.empty() && seed <= 20; ++seed)
        wrong = simulator_.play(leaf_restarts_under_a_reader(seed)).wrong.what;
    EXPECT_NE(wrong.find(" has read "), std::string::npos) << wrong;
}

TEST_F(ReaderMutant, OneReaderDoesNotSuffice) {
    expect_noticed(commit::Mutant::any_reader_suffices);
}

TEST_F(ReaderMutant, AOnePhaseParticipantIsNoReader) {
    expect_noticed(commit::Mutant::listener_counts_as_reader);
}

TEST_F(ReaderMutant, AReaderCannotPresumeAbort) {
    expect_noticed(commit::Mutant::reader_presumes_abort);
}

}  // namespace
}  // namespace cinnabar::cluster
