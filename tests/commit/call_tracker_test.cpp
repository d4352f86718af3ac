// CallTracker: which calls are counted, and what the loss of a peer puts at risk.
#include "commit/call_tracker.hpp"

#include "part_fixture.hpp"

namespace cinnabar::commit {
namespace {

class CallTrackerTest : public PartTest {
  protected:
    void merge(Report report) {
        report.serial = ++serial;
        calls.merge_reports({&report, 1});
    }

    CallTracker calls{kSelf};
};

TEST_F(CallTrackerTest, AFailedCallStaysCountedAndASettledOneDoesNot) {
    EXPECT_EQ(calls.begin_call(kSecond), 1u);
    EXPECT_EQ(calls.begin_call(kSecond), 2u);
    EXPECT_TRUE(calls.end_call(kSecond, 1, nullptr));
    EXPECT_TRUE(calls.has_open_calls());
    const ReplyTag settled{.settled = true};
    EXPECT_TRUE(calls.end_call(kSecond, 2, &settled));
    EXPECT_FALSE(calls.has_open_calls());
    EXPECT_FALSE(calls.end_call(kSecond, 1, &settled));
    EXPECT_EQ(calls.counts().made, std::vector{first_call_with(kSecond)});
}

TEST_F(CallTrackerTest, ARestartedCalleeIsRefusedOnlyIfItHasLostWork) {
    calls.begin_call(kSecond);
    EXPECT_FALSE(calls.begin_call(kSecondRestarted));
    const ReplyTag settled{.settled = true};
    calls.end_call(kSecond, 1, &settled);
    EXPECT_EQ(calls.begin_call(kSecondRestarted), 2u);
}

TEST_F(CallTrackerTest, IncomingCallsAreCountedOnceForEachCaller) {
    EXPECT_TRUE(calls.receive_call(kThird, 1));
    EXPECT_FALSE(calls.receive_call(kThird, 1));
    EXPECT_TRUE(calls.is_only_call(1));
    EXPECT_TRUE(calls.receive_call(kSecond, 1));
    EXPECT_FALSE(calls.is_only_call(1));
    EXPECT_TRUE(calls.is_first_caller(kThird));
    EXPECT_FALSE(calls.is_first_caller(kSecond));
}

TEST_F(CallTrackerTest, RecoveryRestoresTheCounts) {
    calls.receive_call(kThird, 1);
    calls.begin_call(kSecond);
    EXPECT_EQ(CallTracker(calls.counts()).counts(), calls.counts());
}

TEST_F(CallTrackerTest, ReportsInAReplyArePassedOnOnce) {
    calls.begin_call(kSecond);
    const ReplyTag reply{.reports = {{.node = kSecond}, {.node = kThird}}};
    calls.end_call(kSecond, 1, &reply);
    EXPECT_EQ(calls.take_reports(), reply.reports);
    EXPECT_TRUE(calls.take_reports().empty());
}

TEST_F(CallTrackerTest, OnlyARecoverableVoteOrAFormerOwnersReadSurvivesItsNode) {
    EXPECT_FALSE(calls.has_calls_at_risk(kSecond, false));
    calls.begin_call(kSecond);
    EXPECT_TRUE(calls.has_calls_at_risk(kSecond, false));
    merge({.node = kSecond, .vote = Vote::read_only, .heard = {first_call_with(kSelf)}});
    EXPECT_TRUE(calls.has_calls_at_risk(kSecond, false));
    EXPECT_FALSE(calls.has_calls_at_risk(kSecond, true));
    calls.begin_call(kSecond);
    EXPECT_TRUE(calls.has_calls_at_risk(kSecond, true));
    merge({.node = kSecond, .vote = Vote::recoverable});
    EXPECT_FALSE(calls.has_calls_at_risk(kSecond, false));
}

TEST_F(CallTrackerTest, ACallerHasReportedOnlyTheCallsThatItsVoteCounts) {
    calls.receive_call(kSecond, 1);
    merge({.node = kSecond, .made = {first_call_with(kSelf)}});
    EXPECT_FALSE(calls.has_reported_its_calls(kSecond));
    merge({.node = kSecond, .vote = Vote::read_only, .made = {first_call_with(kSelf)}});
    EXPECT_TRUE(calls.has_reported_its_calls(kSecond));
    calls.receive_call(kSecond, 2);
    EXPECT_FALSE(calls.has_reported_its_calls(kSecond));
}

}  // namespace
}  // namespace cinnabar::commit
