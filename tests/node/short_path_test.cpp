// A distributed transaction has the same records, packets and callbacks, after whichever of its
// events it is promoted. Only the serial numbers of reports differ.
#include "fixture.hpp"
#include "trio.hpp"

namespace cinnabar::node::parts_test {
namespace {

using ShortPath = node_test::NodeTest;
INSTANTIATE_TEST_SUITE_P(Node, ShortPath, in_memory(), log_test::medium_name);

// The last run is promoted only after its end.
void compare_promotions(Trio& trio, uint64_t plan) {
    const Trace of_machine = trio.run(plan, 0);
    for (int event = 1; event <= trio.events; ++event) {
        const Trace trace = trio.run(plan, event);
        const auto [own, expected] = std::ranges::mismatch(trace, of_machine);
        ASSERT_EQ(Trace(own, trace.end()), Trace(expected, of_machine.end()))
            << "plan " << plan << ", promoted at " << event << ", from " << own - trace.begin();
    }
}

TEST_P(ShortPath, PromotionAfterAnyEventChangesNoRecordPacketOrCallback) {
    const uint64_t seed = node_test::number_from("CINNABAR_SEED", 1);
    const uint64_t plans = node_test::number_from("CINNABAR_TEST_FULL", 0) != 0 ? 3000 : 150;
    std::printf("CINNABAR_SEED=%lu\n", seed);
    Trio trio({make_pool(1), make_pool(2), make_pool(3)});
    uint64_t stayed_short = 0, with_requests = 0, with_parallel_calls = 0;
    for (uint64_t plan = seed * plans; plan < (seed + 1) * plans; ++plan) {
        ASSERT_NO_FATAL_FAILURE(compare_promotions(trio, plan));
        if (trio.has_met_machine) continue;
        ++stayed_short;
        with_requests += trio.has_requested_vote;
        with_parallel_calls += trio.has_parallel_calls;
    }
    EXPECT_GT(with_requests, plans / 10);
    EXPECT_GT(with_parallel_calls, plans / 50);
    EXPECT_GT(stayed_short, plans / 3);
}

TEST_P(ShortPath, TheSameHoldsForReaders) {
    const uint64_t seed = node_test::number_from("CINNABAR_SEED", 1);
    const uint64_t plans = node_test::number_from("CINNABAR_TEST_FULL", 0) != 0 ? 3000 : 150;
    std::printf("CINNABAR_SEED=%lu\n", seed);
    Trio trio({make_pool(1), make_pool(2), make_pool(3)});
    trio.reads_mostly = true;
    uint64_t unlogged_and_short = 0;
    for (uint64_t plan = seed * plans; plan < (seed + 1) * plans; ++plan) {
        ASSERT_NO_FATAL_FAILURE(compare_promotions(trio, plan));
        unlogged_and_short += trio.has_unlogged_commit && !trio.has_met_machine;
    }
    EXPECT_GT(unlogged_and_short, plans / 20);
}

}  // namespace
}  // namespace cinnabar::node::parts_test
