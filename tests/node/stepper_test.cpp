// Tests the routing of effects to parts and deferred actions, and the lifetime of branches.
#include "node/stepper.hpp"

#include "parts.hpp"

namespace cinnabar::node::parts_test {
namespace {

class StepperTest : public PartsOnPool {};
INSTANTIATE_TEST_SUITE_P(Node, StepperTest, in_memory(), log_test::medium_name);

TEST_P(StepperTest, ALocalCommitDefersEverythingThatMayBlock) {
    Scripted service("a");
    Parts& parts = reopen({&service});
    const ServiceId id = parts.participants.ids().at(0);
    Actions voting, deciding;
    const Tid tid{parts.table.options().self, 1};
    parts.stepper.step(commit::Begin{tid}, voting);
    parts.stepper.step(commit::Enter{tid, id}, voting);
    parts.stepper.step(commit::Leave{tid, id}, voting);
    EXPECT_TRUE(voting.empty());
    parts.stepper.step(commit::RequestCommit{tid}, voting);
    const uint32_t request = voting.prepares.at(0).request;
    EXPECT_TRUE(parts.table.awaits_vote(tid, id, request));

    parts.stepper.step(commit::VoteGiven{tid, id, request, Vote::recoverable}, deciding);
    EXPECT_NE(deciding.after, Lsn{});
    EXPECT_GE(deciding.after, parts.log.durable());
    EXPECT_EQ(deciding.notifications.size(), 1u);
    EXPECT_EQ(deciding.finishes.at(0).end.outcome, Outcome::committed);
    EXPECT_EQ(must(parts.outcomes.of(tid).lookup(tid, {})), Outcome::undecided);
    EXPECT_EQ(parts.table.branch(tid).cost.outcome.forces, 1u);

    parts.stepper.step(commit::EndDone{tid, id}, deciding);
    EXPECT_FALSE(parts.table.has_branch(tid));
    NodeCounters counters;
    parts.stats.of(tid).report(counters);
    EXPECT_EQ(counters.committed, 1u);
}

TEST(TransactionTable, ABranchLivesUntilTheProtocolAndTheOwnerHaveGivenItUp) {
    TransactionTable table({.self = kSelf});
    const Tid tid{kSelf, 1};
    Branch& branch = table.open_branch(tid);
    branch.has_owner = true;
    table.close_branch(branch);
    ASSERT_TRUE(table.has_branch(tid));
    EXPECT_EQ(&table.open_branch(tid), &branch);
    table.release_owner(branch);
    ASSERT_TRUE(table.has_branch(tid));
    table.close_branch(branch);
    EXPECT_FALSE(table.has_branch(tid));
}

TEST(Actions, EachExtractedGroupWaitsForTheSameForce) {
    const Tid first{kSelf, 1}, second{kSelf, 2};
    Actions actions;
    actions.wait_for({128});
    actions.wait_for({64});
    actions.sends.push_back({kPeer.node, commit::Prepare{first, kSelf}});
    actions.notifications.push_back({first, {1}});
    actions.finishes.push_back({second, {}});
    const std::map<Tid, Actions> groups = actions.extract_by_transaction();
    EXPECT_TRUE(actions.has_only_messages());
    EXPECT_FALSE(actions.empty());
    EXPECT_EQ(groups.at(first).notifications.size(), 1u);
    EXPECT_EQ(groups.at(second).after, Lsn{128});
}

}  // namespace
}  // namespace cinnabar::node::parts_test
