// The scale simulation, against the counts of COMMIT.md and against times derived by hand. All
// times are virtual.
#include "verify/commit/scale.hpp"

#include <gtest/gtest.h>

namespace cinnabar::cluster {
namespace {

// One client and no contention, with times that can be told apart in a sum.
ScaleOptions lone_client(uint32_t participants, bool votes_on_reply) {
    return {.coordinators = 1,
            .participants = participants,
            .votes_on_reply = votes_on_reply,
            .cores = 64,
            .force_us = 1,
            .round_trip_us = 1000,
            .call_us = 100,
            .message_us = 10,
            .cas_us = 500,
            .operation_us = 0,
            .transactions = 50};
}

TEST(Scale, CountsAreThoseOfTheProtocolAlsoUnderLoad) {
    for (const uint32_t participants : {1U, 2U, 9U})
        for (const bool on_reply : {false, true})
            for (const bool has_register : {false, true}) {
                SCOPED_TRACE(testing::Message() << participants << " participants, on reply "
                                                << on_reply << ", register " << has_register);
                const ScaleResult result = simulate_scale({.clients = 3,
                                                           .participants = participants,
                                                           .votes_on_reply = on_reply,
                                                           .has_register = has_register,
                                                           .transactions = 1});
                EXPECT_EQ(result.messages,
                          (on_reply ? 2 : 4) * participants + (has_register ? 3 : 0));
                // The register stores the decision, and the coordinator has no participant.
                EXPECT_EQ(result.forces, participants + (has_register ? 0 : 1));
            }
}

TEST(Scale, RequestedVotesCostARoundTripAndTwoForces) {
    const ScaleResult result = simulate_scale(lone_client(3, false));
    EXPECT_DOUBLE_EQ(result.commit_p50_us, 1000 + 2 * 10 + 2 * 1);
    EXPECT_DOUBLE_EQ(result.transaction_p50_us, 3 * (1000 + 100) + 1022);
    EXPECT_NEAR(result.commits_per_s, 1e6 / 4322, 0.1);
    EXPECT_DOUBLE_EQ(result.cpu_us, 3 * 100 + 12 * 10);
}

TEST(Scale, VotesOnRepliesCostAForceInEachCallAndOneToCommit) {
    const ScaleResult result = simulate_scale(lone_client(3, true));
    EXPECT_DOUBLE_EQ(result.commit_p50_us, 1);
    EXPECT_DOUBLE_EQ(result.transaction_p50_us, 3 * (1000 + 100 + 1) + 1);
}

TEST(Scale, ARegisterReplacesTheLastForceByOneCompareAndSet) {
    ScaleOptions options = lone_client(3, true);
    options.has_register = true;
    EXPECT_DOUBLE_EQ(simulate_scale(options).commit_p50_us, 10 + 500);
}

TEST(Scale, ConcurrentForcesShareASync) {
    const ScaleResult result = simulate_scale({.clients = 32, .force_us = 5000});
    EXPECT_LT(result.syncs, result.forces / 8);
    // A force waits for the sync in progress, and then for its own.
    EXPECT_GT(result.commit_p50_us, 2 * 5000);
    EXPECT_LT(result.commit_p99_us, 5 * 5000);
}

TEST(Scale, BusyCoresLimitTheRate) {
    ScaleOptions options{.clients = 32, .cores = 1, .force_us = 0, .round_trip_us = 0};
    const double of_one_core = 1e6 / (2 * options.call_us + 8 * options.message_us);
    EXPECT_NEAR(simulate_scale(options).commits_per_s, 10 * of_one_core, of_one_core);
    options.is_one_machine = true;
    EXPECT_NEAR(simulate_scale(options).commits_per_s, of_one_core, of_one_core / 20);
}

TEST(Scale, TheProcessorTimeOfAForceIsPartOfItsLatencyAndOccupiesACore) {
    ScaleOptions options = lone_client(1, true);
    options.force_us = 300;
    options.force_cpu_us = 200;
    EXPECT_DOUBLE_EQ(simulate_scale(options).commit_p50_us, 300);
    options.clients = 8;
    options.cores = 1;
    options.is_one_machine = true;
    options.transactions = 2000;
    const ScaleResult result = simulate_scale(options);
    // Each of the nine servers may add a force every 10 ms, for its acknowledgements.
    const double flushes = (result.cpu_us - (100 + 2 * 10 + 2 * 200)) / 200;
    EXPECT_GE(flushes, 0);
    EXPECT_LE(flushes, 9 * 100 / result.commits_per_s);
    EXPECT_NEAR(result.commits_per_s * result.cpu_us / 1e6, 1, 0.05);
}

// A commit takes two operations: one stores the decision, and one deletes it.
TEST(Scale, TheRegisterLimitsTheRateOfAllNodes) {
    const ScaleOptions options{
        .nodes = 100, .has_register = true, .operation_us = 100, .transactions = 4000};
    EXPECT_NEAR(simulate_scale(options).commits_per_s, 1e6 / (2 * 100), 500);
}

TEST(Scale, ConcurrentDecisionsShareARequest) {
    ScaleOptions options = lone_client(1, true);
    options.has_register = true;
    options.clients = 32;
    EXPECT_GT(simulate_scale(options).commits_per_s, 5 * 1e6 / options.cas_us);
}

}  // namespace
}  // namespace cinnabar::cluster
