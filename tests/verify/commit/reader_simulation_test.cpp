// Transactions whose participants hold only locks, in the cluster simulation. CINNABAR_RUNS=N sets
// the number of runs, and CINNABAR_SEED=S repeats one.
#include <gtest/gtest.h>

#include <iostream>

#include "full_suite.hpp"
#include "reader_scenario.hpp"
#include "seeds.hpp"

namespace cinnabar::cluster {
namespace {

TEST(ReaderSimulation, ReadersAreStrictlySerialisable) {
    constexpr uint64_t kUsualRuns = 200;
    const uint64_t seed = from_environment("CINNABAR_SEED", 0);
    const uint64_t runs = from_environment("CINNABAR_RUNS", seed != 0         ? 1
                                                            : is_full_suite() ? 3000
                                                                              : kUsualRuns);
    const Seeds seeds = reader_seeds(std::max(seed, uint64_t{1}), runs);
    std::cout << "CINNABAR_SEED=" << seeds.first << " CINNABAR_RUNS=" << runs << std::endl;
    Simulator simulator;
    SeedsReport report = run_seeds(in_turn(simulator), seeds);
    ASSERT_FALSE(report.failure) << text_of(report.failure);
    for (const char* path : {"readers commit without a record", "a reader misses the outcome"}) {
        std::cout << path << ": " << report.counts.paths[path] << "\n";
        EXPECT_TRUE(runs < kUsualRuns || report.counts.paths[path] > 0) << path;
    }
}

TEST(ReaderSimulation, ALeafRestartsUnderAReader) {
    Simulator simulator;
    uint64_t noticed = 0;
    for (uint64_t seed = 1; seed <= 20; ++seed) {
        const Report report = simulator.play(leaf_restarts_under_a_reader(seed));
        ASSERT_FALSE(report.wrong) << "seed " << seed << ": " << report.wrong.what;
        noticed += report.counts.paths.count("aborts: restarted");
    }
    EXPECT_GT(noticed, 0U);
}

TEST(ReaderSimulation, PowerFailsAtEveryPlace) {
    const Job leaf{{2}, 0, {}, {0}}, other{{1}, 0, {}, {0}};
    const Job root{{1}, 0, {leaf}, {0}}, nested{{3}, 0, {root}, {0}}, client{{4}, 0, {other, leaf}};
    Simulator simulator;
    for (const Job& job : {root, nested, client})
        for (const bool registers : {false, true}) {
            const Scenario scenario{.nodes = 3,
                                    .clients = 1,
                                    .transactions = {{Time{} + microseconds(1000), job}},
                                    .registers = registers,
                                    .services = {.declares_locks = true},
                                    .safe_from = Time{} + microseconds(100'000)};
            EXPECT_EQ(simulator.play(scenario).committed, 1U);
            const PlacesReport report = run_places(in_turn(simulator), scenario, is_full_suite());
            EXPECT_FALSE(report.failure) << text_of(report.failure);
        }
}

// Neither history has a reader that sees only a part of one writer.
TEST(SerialOrder, AStaleReadAndAWriteSkewAreFound) {
    const NodeId node{1};
    const Tid first{{node, 1}, 1}, second{{node, 1}, 2};
    const auto is_wrong = [&](bool overlap, bool both_write) {
        Truth truth;
        truth.begin(first);
        if (overlap) truth.begin(second);
        truth.read(node, first, list_of(2), {});
        truth.make(node, first, 1);
        truth.report_commit(first);
        if (!overlap) truth.begin(second);
        truth.read(node, second, list_of(1), {});
        if (both_write) truth.make(node, second, 2);
        for (const Tid& tid : {first, second}) truth.hear(node, tid, Outcome::committed);
        truth.check_serial_order();
        return static_cast<bool>(truth.wrong());
    };
    EXPECT_FALSE(is_wrong(true, false));
    EXPECT_TRUE(is_wrong(false, false));
    EXPECT_TRUE(is_wrong(true, true));
}

}  // namespace
}  // namespace cinnabar::cluster
