// Tests which outcomes the cache remembers, for how long, and which source takes precedence.
#include "node/outcome_cache.hpp"

#include "parts.hpp"

namespace cinnabar::node::parts_test {
namespace {

TEST(OutcomeCache, ANewerOutcomeEvictsTheOneInItsSlot) {
    OutcomeCache cache(kSelf.node);
    EXPECT_EQ(code_of(cache.lookup({}, {})), Errc::not_found);
    cache.remember({kSelf, 1}, Outcome::committed);
    cache.remember({kSelf, 2}, Outcome::aborted);
    EXPECT_EQ(must(cache.lookup({kSelf, 1}, {})), Outcome::committed);
    cache.remember({kSelf, 1 + OutcomeCache::kCapacity}, Outcome::aborted);
    EXPECT_EQ(code_of(cache.lookup({kSelf, 1}, {})), Errc::not_found);
    EXPECT_EQ(must(cache.lookup({kSelf, 2}, {})), Outcome::aborted);
}

TEST(OutcomeCache, HidesADecisionThatIsNotDurable) {
    OutcomeCache cache(kSelf.node);
    const Tid tid{kSelf, 1};
    EXPECT_EQ(must(cache.lookup(tid, {Outcome::committed})), Outcome::committed);
    cache.remember(tid, Outcome::undecided);
    EXPECT_EQ(must(cache.lookup(tid, {Outcome::committed})), Outcome::undecided);
}

TEST(OutcomeCache, AnswersForTransactionsThatItCoordinatedForOthers) {
    OutcomeCache cache(kSelf.node);
    cache.remember_coordinated_abort({kPeer, 1});
    EXPECT_EQ(must(cache.lookup({kPeer, 1}, {})), Outcome::aborted);
    EXPECT_EQ(must(cache.lookup({kPeer, 2}, {.has_committed = true})), Outcome::committed);
}

TEST(OutcomeCache, DoesNotReportAHeuristicDecisionAsTheOutcome) {
    OutcomeCache cache(kSelf.node);
    const Tid tid{kSelf, 1};
    cache.on_recovered(commit::Resolved{tid, kPeer, kSelf, Outcome::committed}, {64}, {});
    EXPECT_EQ(code_of(cache.lookup(tid, {})), Errc::not_found);
    EXPECT_EQ(must(cache.lookup(tid, {Outcome::committed})), Outcome::committed);
}

TEST(OutcomeCache, KeepsTheLatestRecoveredCommitsOfThisNode) {
    OutcomeCache cache(kSelf.node);
    for (uint64_t i = 1; i <= OutcomeCache::kCapacity + 1; ++i)
        cache.on_recovered(commit::Decided{{kSelf, i}, Outcome::committed, {}}, {i}, {});
    cache.on_recovered(commit::Decided{{kPeer, 1}, Outcome::committed, {}}, {9000}, {});
    EXPECT_EQ(code_of(cache.lookup({kSelf, 1}, {})), Errc::not_found);
    EXPECT_EQ(must(cache.lookup({kSelf, 2}, {})), Outcome::committed);
    EXPECT_EQ(must(cache.lookup({kPeer, 1}, {})), Outcome::committed);  // It displaces none.
    EXPECT_TRUE(cache.has_logged_outcome({kPeer, 1}));
    EXPECT_FALSE(cache.has_logged_outcome({kSelf, 2}));
}

TEST(OutcomeCache, BarsATidUntilItsLastOutcomeRecordIsReleased) {
    OutcomeCache cache(kSelf.node);
    const Tid once{kPeer, 1}, twice{kPeer, 2};
    EXPECT_FALSE(cache.is_foreign_outcome(prepared(once)));
    EXPECT_TRUE(cache.is_foreign_outcome(commit::Forgotten{once}));
    cache.add_logged(once, {64}, {});
    cache.add_logged(twice, {128}, {});
    cache.add_logged(twice, {192}, {});
    cache.add_logged({kPeer, 3}, {256}, {192});
    EXPECT_FALSE(cache.has_logged_outcome(once));
    EXPECT_TRUE(cache.has_logged_outcome(twice));
}

}  // namespace
}  // namespace cinnabar::node::parts_test
