// Termination: where a node in doubt asks, when it needs an operator, and how it acknowledges.
#include "commit/termination.hpp"

#include "part_fixture.hpp"

namespace cinnabar::commit {
namespace {

class TerminationTest : public PartTest {
  protected:
    const Inquiry inquiry{tid, kSecond, true, kSelf};
    Termination termination;
};

TEST_F(TerminationTest, TheRegisterIsAskedOnlyAfterTheCoordinatorWasSilent) {
    options.decision_register = kDecisionRegister.node;
    termination.inquire(inquiry, step);
    termination.on_coordinator_alive();
    termination.inquire(inquiry, step);
    EXPECT_EQ(effects(), Lines(2, sent(kSecond, inquiry)));
    termination.inquire(inquiry, step);
    EXPECT_EQ(effects(), (Lines{sent(kSecond, inquiry), sent(kDecisionRegister, inquiry)}));
}

TEST_F(TerminationTest, OnlyARegisterKnowsWhatAnEarlierIncarnationDecided) {
    options.self.incarnation = 2;
    const Inquiry own{tid, kSelf, true, kSelf};
    EXPECT_FALSE(termination.inquire(own, step));
    options.decision_register = kDecisionRegister.node;
    EXPECT_TRUE(termination.inquire(own, step));
    EXPECT_EQ(effects(), Lines{sent(kDecisionRegister, own)});
}

TEST_F(TerminationTest, WithoutARegisterTheCoordinatorIsTheLastSource) {
    EXPECT_TRUE(termination.on_answer(kSecond, Answer::in_progress, options));
    EXPECT_FALSE(termination.on_answer(kSecond, Answer::ask_operator, options));
}

TEST_F(TerminationTest, WithARegisterBothSourcesMustFail) {
    options.decision_register = kDecisionRegister.node;
    EXPECT_TRUE(termination.on_answer(kDecisionRegister, Answer::not_mine, options));
    EXPECT_TRUE(termination.on_answer(kSecond, Answer::ask_register, options));
    EXPECT_FALSE(termination.on_answer(kDecisionRegister, Answer::not_mine, options));
}

TEST_F(TerminationTest, TheOperatorIsAlarmedOnce) {
    termination.require_operator(step);
    termination.require_operator(step);
    EXPECT_EQ(effects(), Lines{"alarm"});
    termination.begin_heuristic();
    EXPECT_FALSE(termination.needs_operator());
    EXPECT_DEATH(termination.require_operator(step), "check failed");
}

TEST_F(TerminationTest, AHeuristicDecisionRaisesAnAlarmUnlessItIsConfirmed) {
    termination.begin_heuristic();
    termination.check_heuristic(Outcome::aborted, Outcome::aborted, step);
    EXPECT_FALSE(termination.is_heuristic());
    EXPECT_EQ(effects(), Lines{});
    termination.begin_heuristic();
    termination.check_heuristic(Outcome::aborted, Outcome::committed, step);
    termination.begin_heuristic();
    termination.abandon_heuristic(step);
    EXPECT_EQ(effects(), Lines(2, "alarm"));
}

TEST_F(TerminationTest, TheAcknowledgementGoesToTheCoordinatorAfterTheOutcomeRecord) {
    options.decision_register = kDecisionRegister.node;
    termination.defer_ack(kDecisionRegister.node, kSecond.node, options);
    termination.send_ack(Lsn{7}, step);
    termination.send_ack(Lsn{7}, step);
    termination.defer_ack(kDecisionRegister.node, kSelf.node, options);
    termination.send_ack(Lsn{7}, step);
    EXPECT_EQ(effects(), Lines{sent(kSecond, Acknowledged{tid}, Lsn{7})});
}

}  // namespace
}  // namespace cinnabar::commit
