// The mutants of the short path that random runs of the simulation rarely show.
#include "commit/mutant.hpp"
#include "node/trio.hpp"

namespace cinnabar::node::parts_test {
namespace {

using ShortPathMutant = log_test::LogTest;
INSTANTIATE_TEST_SUITE_P(Commit, ShortPathMutant, in_memory(), log_test::medium_name);

TEST_P(ShortPathMutant, VoteNotWithdrawn) {
    const std::array pools = {folder_ / "1", folder_ / "2", folder_ / "3"};
    for (const auto& pool : pools) must(Log::create(pool, {.pool_bytes = 32 << 20}));
    Trio trio(pools);
    for (const auto mutant : {commit::Mutant::none, commit::Mutant::short_vote_not_withdrawn}) {
        commit::switched_on = mutant;
        bool differs = false;
        for (uint64_t plan = 0; plan < 30; ++plan)
            differs |= trio.run(plan, 0) != trio.run(plan, INT_MAX);
        EXPECT_EQ(differs, mutant != commit::Mutant::none);
    }
}

// A callee that may vote after calls of its own is prepared, but the node that it has called is
// not.
TEST_P(ShortPathMutant, CallsNotCompared) {
    commit::CallSet first;
    first.insert(1);
    const commit::Report middle{.node = kPeer,
                                .serial = 1,
                                .vote = Vote::recoverable,
                                .heard = {{kSelf, first}},
                                .made = {{{{3}, 1}, first}}};
    const commit::ReplyTag reply{.reports = {middle}};
    commit::CallTracker calls(kSelf);
    ASSERT_TRUE(calls.end_call(kPeer, calls.begin_call(kPeer).value(), &reply));
    for (const auto mutant : {commit::Mutant::none, commit::Mutant::short_calls_not_compared}) {
        commit::switched_on = mutant;
        EXPECT_EQ(calls.has_only_leaves(), mutant != commit::Mutant::none);
    }
}

}  // namespace
}  // namespace cinnabar::node::parts_test
