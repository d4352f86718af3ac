// Coordinator: vote requests, the commit record, and the acknowledgements that it waits for.
#include "commit/coordinator.hpp"

#include "part_fixture.hpp"

namespace cinnabar::commit {
namespace {

class CoordinatorTest : public PartTest {
  protected:
    CoordinatorTest() { roles.begin_commit(); }

    void merge(Report report) {
        report.serial = ++serial;
        calls.merge_reports({&report, 1});
    }
    void vote_with_a_callee() {
        merge({.node = kSelf, .vote = Vote::read_only, .made = {first_call_with(kSecond)}});
    }
    Coordinator::Poll poll() { return coordinator.poll(roles, calls.reports(), step); }

    const Ended committed{tid, Outcome::committed, {}};
    const std::vector<Debt> acks{{kSecond, true}, {kThird, false}};
    Roles roles{options};
    CallTracker calls{kSelf};
    Coordinator coordinator;
};

TEST_F(CoordinatorTest, ItAsksEachNodeOnceAndCommitsWhenAllCallsAreCovered) {
    EXPECT_TRUE(poll().needs_own_vote);
    vote_with_a_callee();
    poll();
    EXPECT_FALSE(poll().can_commit);
    EXPECT_EQ(effects(), Lines{sent(kSecond, Prepare{tid, kSelf})});
    EXPECT_TRUE(coordinator.awaits_vote(kSecond.node));
    merge({.node = kSecond, .vote = Vote::recoverable, .heard = {first_call_with(kSelf)}});
    EXPECT_TRUE(poll().can_commit);
}

TEST_F(CoordinatorTest, ItAbortsWhenANodeHasUsedUpItsRounds) {
    vote_with_a_callee();
    for (uint32_t round = 0; round < options.rounds_max; ++round) {
        EXPECT_FALSE(poll().abort);
        coordinator.on_vote(kSecond.node);
    }
    EXPECT_EQ(poll().abort, (Cause{Reason::unsettled, kSecond.node}));
}

TEST_F(CoordinatorTest, PollingAfterTheRegisterWasAskedIsABug) {
    coordinator.begin_register_wait();
    EXPECT_DEATH(poll(), "check failed");
}

TEST_F(CoordinatorTest, OnlyPreparedNodesAndTheOwnerMustAcknowledge) {
    merge({.node = kSelf, .vote = Vote::volatile_state});
    merge({.node = kThird, .vote = Vote::read_only});
    EXPECT_FALSE(Coordinator::must_be_durable(calls.reports(), kSelf));
    EXPECT_TRUE(Coordinator::required_acks(calls.reports(), kSelf, kSelf).empty());
    merge({.node = kSecond, .vote = Vote::recoverable});
    EXPECT_TRUE(Coordinator::must_be_durable(calls.reports(), kSelf));
    EXPECT_EQ(Coordinator::required_acks(calls.reports(), kThird, kSelf), acks);
}

TEST_F(CoordinatorTest, ACommitIsForcedAnnouncedAndForgottenAfterTheLastAcknowledgement) {
    merge({.node = kSecond, .vote = Vote::recoverable});
    merge({.node = kThird, .vote = Vote::volatile_state});
    EXPECT_EQ(coordinator.log_decision(Outcome::committed, acks, step), Lsn{1});
    coordinator.expect_acks(acks);
    coordinator.announce_commit(calls.reports(), Lsn{1}, {}, step);
    EXPECT_EQ(effects(),
              (Lines{logged(Decided{tid, Outcome::committed, acks}), "force 1",
                     sent(kSecond, committed, Lsn{1}), sent(kThird, committed, Lsn{1}), "retry"}));
    EXPECT_FALSE(coordinator.on_ack(kSecond, {}, step));
    EXPECT_FALSE(coordinator.on_ack(kSecond, {}, step));
    coordinator.resend({Outcome::committed}, step);
    EXPECT_TRUE(coordinator.on_ack(kThird, {}, step));
    EXPECT_EQ(effects(), (Lines{sent(kThird, committed), "retry", logged(Forgotten{tid})}));
}

TEST_F(CoordinatorTest, AnAbortReachesInquirersButNotItsSource) {
    calls.begin_call(kSecond);
    coordinator.answer_inquiry(kThird, {}, step);
    const Cause cause = step.here(Reason::requested);
    coordinator.announce_abort(roles, calls, {Outcome::aborted, cause}, kSecond, step);
    EXPECT_EQ(effects(), (Lines{sent(kThird, Unanswered{tid, Answer::in_progress}),
                                sent(kThird, Ended{tid, Outcome::aborted, cause})}));
}

TEST_F(CoordinatorTest, OnlyVolatileAndLoglessNodesAreGivenUp) {
    options.tells_max = 1;
    coordinator.expect_acks({{kSecond, true}, {kThird, false}, {kLogless, false}});
    EXPECT_FALSE(coordinator.has_lost_volatile_state(kSecondRestarted));
    EXPECT_FALSE(coordinator.has_lost_volatile_state(kThird));
    EXPECT_TRUE(coordinator.has_lost_volatile_state({kThird.node, 2}));
    EXPECT_TRUE(coordinator.count_retry(options).empty());
    EXPECT_EQ(coordinator.count_retry(options), (std::vector<Debt>{{kLogless}}));
}

TEST_F(CoordinatorTest, AWriteOffUpdatesTheLogAndLeavesTheCommitInTheRegister) {
    options.decision_register = kDecisionRegister.node;
    Coordinator logging(acks, Coordinator::Store::log);
    EXPECT_FALSE(logging.write_off(kLogless.node, Outcome::committed, {}, step));
    EXPECT_TRUE(logging.write_off(kThird.node, Outcome::committed, {}, step));
    EXPECT_EQ(effects(), Lines{logged(Decided{tid, Outcome::committed, {acks[0]}})});

    Coordinator registered(acks, Coordinator::Store::decision_register);
    registered.write_off(kThird.node, Outcome::committed, Lsn{7}, step);
    registered.write_off_all(Lsn{7}, step);
    Coordinator(acks, Coordinator::Store::decision_register).write_off_all(Lsn{7}, step);
    EXPECT_EQ(effects(), Lines{});

    Coordinator({{kLogless}}, Coordinator::Store::decision_register).write_off_all(Lsn{7}, step);
    EXPECT_EQ(effects(), Lines{sent(kDecisionRegister, Acknowledged{tid}, Lsn{7})});
}

}  // namespace
}  // namespace cinnabar::commit
