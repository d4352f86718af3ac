// Transactions over real nodes, logs and pools in a simulated world, where everything fails that
// can. CINNABAR_RUNS=N for more runs, CINNABAR_SEED=S for one again.
#include <gtest/gtest.h>

#include <string>

#include "full_suite.hpp"
#include "seeds.hpp"
#include "verify/commit/campaign.hpp"

namespace cinnabar::cluster {
namespace {

const uint64_t kRuns = is_full_suite() ? 2000 : 200;
const uint64_t kSeedsOfPlaces = is_full_suite() ? 5 : 1;

TEST(Simulation, EverybodyKeepsTheSame) {
    Simulator simulator;
    const uint64_t seed = from_environment("CINNABAR_SEED", 0);
    const uint64_t runs = from_environment("CINNABAR_RUNS", seed == 0 ? kRuns : 1);
    const SeedsReport report =
        run_seeds(in_turn(simulator), {.first = std::max(seed, uint64_t{1}), .count = runs});
    EXPECT_FALSE(report.failure) << text_of(report.failure);
    EXPECT_EQ(report.runs, runs);
    EXPECT_GT(report.committed, 10 * runs);
    if (runs >= kRuns && kRuns >= 2000) {
        EXPECT_EQ(report.missing(), std::vector<std::string>{});
    }
}

TEST(Simulation, PowerFailsAtEveryPlaceAndAtEveryTwo) {
    Simulator simulator;
    for (const Small& small : small_scenarios()) {
        const Report undisturbed = simulator.play(small.scenario);
        EXPECT_EQ(undisturbed.committed, 1u) << small.name;
        const PlacesReport report = run_places(in_turn(simulator), small.scenario, kRuns >= 2000);
        EXPECT_FALSE(report.failure) << small.name << "; " << text_of(report.failure);
        EXPECT_GE(report.places, 10u) << small.name;
    }
}

// A service gives up the locks of a reader as soon as it can vote on a reply. Another transaction
// changes what the reader has read here, and what it reads next elsewhere.
TEST(Simulation, T9_AReaderKeepsItsLocksUntilTheEnd) {
    Scenario scenario{.nodes = 3, .safe_from = Time{} + microseconds(200'000)};
    std::vector<List> lists;
    for (List list = 0; list < kLists; ++list) lists.push_back(list);
    const Job read_1{{1}, 0, {}, lists}, read_2{{2}, 0, {}, lists}, write_1{{1}, 2},
        write_2{{2}, 2};
    for (uint64_t i = 0; i < 100; ++i)
        scenario.transactions.push_back(
            {Time{} + microseconds(1000 + i * 1500),
             {{3}, 0, i % 2 == 0 ? std::vector{read_1, read_2} : std::vector{write_1, write_2}}});
    Simulator simulator;
    EXPECT_FALSE(simulator.play(scenario).wrong);
    scenario.services.unlock_early = true;
    const std::string wrong = simulator.play(scenario).wrong.what;
    EXPECT_NE(wrong.find(" has read "), std::string::npos) << wrong;
}

// What a node has forgotten of a transaction must be durable before it releases the log below: else
// the transaction is back after a crash, without its record, and no checkpoint is possible. Here
// the word that it was forgotten is what makes the node release: so much was written before.
TEST(Simulation, CheckpointsArePossibleAfterEveryCrash) {
    const auto at = [](uint64_t ms) { return Time{} + microseconds(1000 * ms); };
    Scenario scenario{.nodes = 2,
                      .transactions = {{at(1), {{1}, 1, {{{2}}}}}, {at(5), {{1}, 10, {{{2}}}}}},
                      .services = {.record_bytes = 7500},
                      .safe_from = at(50)};
    for (uint64_t ms = 9; ms < 40; ++ms) scenario.checkpoints.push_back({at(ms), {1}});
    Simulator simulator;
    for (scenario.seed = 1; scenario.seed <= kSeedsOfPlaces; ++scenario.seed) {
        const PlacesReport report = run_places(in_turn(simulator), scenario, false);
        ASSERT_FALSE(report.failure) << text_of(report.failure);
        ASSERT_GT(report.places, 40u);
    }
}

TEST(Simulation, OneSeedIsOneStory) {
    Simulator simulator;
    const Scenario scenario = draw_scenario(5, 5, 50);
    const Report first = simulator.play(scenario, true), second = simulator.play(scenario, true);
    EXPECT_GT(first.story.size(), 100u);
    EXPECT_EQ(time_line(first), time_line(second));
    EXPECT_EQ(time_line(first), time_line(Simulator().play(scenario, true)));
}

}  // namespace
}  // namespace cinnabar::cluster
