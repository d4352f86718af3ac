// The cluster's transactions over the real sessions, on links that delay and break.
// CINNABAR_RUNS=N gives more runs, and CINNABAR_SEED=S repeats one.
#include <gtest/gtest.h>

#include <cstdlib>
#include <iostream>

#include "../commit/reader_scenario.hpp"
#include "full_suite.hpp"
#include "ipc/core/mutant.hpp"
#include "verify/commit/campaign.hpp"
#include "verify/session/session_network.hpp"

namespace cinnabar::cluster {
namespace {

constexpr uint64_t kQuickRuns = 150;  // Without a mutant, a test shows that these pass.

uint64_t from_environment(const char* name, uint64_t otherwise) {
    const char* const text = std::getenv(name);
    return text == nullptr ? otherwise : std::stoull(text);
}

SeedsReport run_with_sessions(uint64_t first, uint64_t count) {
    Simulator simulator;
    const auto adapt = [](Scenario& scenario) {
        use_sessions(scenario, static_cast<Topology>(scenario.seed % 3));
    };
    return run_seeds(in_turn(simulator), {.first = first, .count = count, .adapt = adapt});
}

TEST(SessionSimulation, AllNodesKeepTheSameAndFindEachOtherAgain) {
    const uint64_t seed = from_environment("CINNABAR_SEED", 0);
    const uint64_t usual_runs = is_full_suite() ? 1500 : kQuickRuns;
    const uint64_t runs = from_environment("CINNABAR_RUNS", seed == 0 ? usual_runs : 1);
    SeedsReport report = run_with_sessions(std::max<uint64_t>(seed, 1), runs);
    for (const std::string& line : report.failure.time_line) std::cout << line << "\n";
    ASSERT_FALSE(report.failure) << report.failure.where << ": " << report.failure.what;
    if (runs < usual_runs) return;
    EXPECT_GT(report.committed, 10 * runs);
    for (const char* path :
         {"relays a session", "replaces a relayed session", "replaces a direct session",
          "an attempt gets no answer", "sends a payload in parts", "is handed over",
          "a pool is restored", "a call ends with cancelled", "a call ends with timed_out",
          "a call ends with failed", "a caller has gone",
          "a new process waits for the end of the old session"})
        EXPECT_GT(report.counts.paths[path], 0U) << path;
}

// A restarted coordinator has no record of such a commit, so the sessions alone must bring the two
// together.
TEST(SessionSimulation, ReadersThatMissTheirCommitFindTheCoordinatorAgain) {
    const uint64_t seed = from_environment("CINNABAR_SEED", 0);
    const uint64_t usual_runs = is_full_suite() ? 1500 : kQuickRuns;
    const uint64_t runs = from_environment("CINNABAR_RUNS", seed == 0 ? usual_runs : 1);
    Seeds seeds = reader_seeds(std::max<uint64_t>(seed, 1), runs);
    seeds.adapt = [with_readers = seeds.adapt](Scenario& scenario) {
        with_readers(scenario);
        use_sessions(scenario, static_cast<Topology>(scenario.seed % 3));
    };
    Simulator simulator;
    SeedsReport report = run_seeds(in_turn(simulator), seeds);
    for (const std::string& line : report.failure.time_line) std::cout << line << "\n";
    ASSERT_FALSE(report.failure) << report.failure.where << ": " << report.failure.what;
    EXPECT_TRUE(runs < usual_runs || report.counts.paths["readers commit without a record"] > runs);
}

TEST(SessionSimulation, TheSameSeedGivesTheSameRun) {
    Simulator simulator;
    Scenario scenario = draw_scenario(5, 5, 50);
    use_sessions(scenario, Topology::firewalled);
    const Report first = simulator.play(scenario, true);
    EXPECT_GT(first.story.size(), 100U);
    EXPECT_EQ(time_line(first), time_line(simulator.play(scenario, true)));
}

// Node 1 coordinates, and reaches nodes 3 and 4 only through the others.
Scenario chain_of_four() {
    const Job calls{{1}, 1, {{{2}, 1, {{{3}, 1, {{{4}}}}}}}};
    Scenario scenario{.nodes = 4,
                      .transactions = {{Time{} + microseconds(50'000), calls}},
                      .safe_from = Time{} + microseconds(300'000)};
    use_sessions(scenario, Topology::chain, {.mishaps = 0});
    return scenario;
}

TEST(SessionSimulation, ACoordinatorReachesNodesBehindOthers) {
    Simulator simulator;
    for (const ipc::Mutant mutant : {ipc::Mutant::no_detour, ipc::Mutant::none}) {
        ipc::switched_on = mutant;
        EXPECT_EQ(simulator.play(chain_of_four()).committed, mutant == ipc::Mutant::none ? 1U : 0U);
    }
}

TEST(SessionSimulation, PowerFailsAtEveryPacketOfARelayedCommit) {
    Simulator simulator;
    for (const ipc::Mutant mutant : {ipc::Mutant::address_not_logged, ipc::Mutant::none}) {
        ipc::switched_on = mutant;
        const PlacesReport report = run_places(in_turn(simulator), chain_of_four(), false);
        EXPECT_GE(report.places, 50U);
        EXPECT_EQ(static_cast<bool>(report.failure), mutant != ipc::Mutant::none)
            << report.failure.where << ": " << report.failure.what;
    }
}

class SessionMutants : public testing::TestWithParam<ipc::Mutant> {};

TEST_P(SessionMutants, AreNoticed) {
    ipc::switched_on = GetParam();
    const SeedsReport report = run_with_sessions(1, kQuickRuns);
    ipc::switched_on = ipc::Mutant::none;
    EXPECT_TRUE(report.failure) << "in " << report.runs << " runs";
    std::cout << report.failure.where << ": " << report.failure.what.substr(0, 200) << "\n";
}

// The others have cases of their own, above and in handshake_test.cpp and continuity_test.cpp.
std::vector<ipc::Mutant> found_by_random_runs() {
    using enum ipc::Mutant;
    std::vector<ipc::Mutant> mutants;
    for (size_t i = 1; i < ipc::kMutantNames.size(); ++i)
        mutants.push_back(static_cast<ipc::Mutant>(i));
    for (const ipc::Mutant other :
         {duplicate_id_accepted, version_not_checked, register_not_checked, tunnel_outlives_carrier,
          no_detour, address_not_logged, other_file_is_restart, address_follows_id,
          loss_not_reported, other_pool_accepted, missing_run_accepted, shorter_run_accepted,
          old_run_refused})
        std::erase(mutants, other);
    return mutants;
}

INSTANTIATE_TEST_SUITE_P(Core, SessionMutants, testing::ValuesIn(found_by_random_runs()),
                         [](const testing::TestParamInfo<ipc::Mutant>& mutant) {
                             return std::string(
                                 ipc::kMutantNames.at(static_cast<size_t>(mutant.param)));
                         });

}  // namespace
}  // namespace cinnabar::cluster
