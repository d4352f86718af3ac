// Participant: casting and withdrawing a vote, and the records that go with it.
#include "commit/participant.hpp"

#include "part_fixture.hpp"

namespace cinnabar::commit {
namespace {

class ParticipantTest : public PartTest {
  protected:
    ParticipantTest() {
        services.enter(kFiles, ServiceClass::two_phase);
        services.leave(kFiles);
    }

    // Completes a round in which the only service gives this answer.
    void answer(Vote vote) {
        EXPECT_FALSE(participant.collect_votes(services, step));
        participant.on_service_vote(kFiles, {vote}, services, step);
        EXPECT_TRUE(participant.collect_votes(services, step));
        participant.cast_vote(services, step);
        effects();
    }
    void vote(Vote vote) {
        participant.request_vote(kSecond);
        answer(vote);
    }

    const Prepared record{tid, kSecond, {.node = kSelf, .vote = Vote::recoverable}, {kFiles}};
    Enlistments services;
    Participant participant;
};

TEST_F(ParticipantTest, ThePrepareRecordIsForcedAndTheOutcomeIsNot) {
    vote(Vote::recoverable);
    EXPECT_TRUE(participant.is_prepared());
    EXPECT_TRUE(participant.log_prepare(record, step));
    EXPECT_EQ(participant.lsn(), Lsn{1});
    EXPECT_TRUE(participant.log_outcome(Outcome::committed, step));
    EXPECT_EQ(participant.lsn(), Lsn{2});
    EXPECT_EQ(effects(),
              (Lines{logged(record), "force 1", logged(Decided{tid, Outcome::committed, {}})}));
}

TEST_F(ParticipantTest, AVolatileVoteIsPreparedWithoutAnyRecord) {
    vote(Vote::volatile_state);
    EXPECT_TRUE(participant.is_prepared());
    EXPECT_TRUE(participant.log_outcome(Outcome::committed, step));
    EXPECT_EQ(effects(), Lines{});
    EXPECT_DEATH(participant.log_prepare(record, step), "check failed");
}

TEST_F(ParticipantTest, AFullLogLeavesARecoveredVoteInPlace) {
    Participant recovered(Vote::recoverable, 3, Lsn{7});
    log_full = true;
    EXPECT_FALSE(recovered.log_outcome(Outcome::committed, step));
    EXPECT_EQ(recovered.lsn(), Lsn{7});
    EXPECT_TRUE(recovered.is_prepared());
}

TEST_F(ParticipantTest, AVoteAfterAWithdrawalIsStillRecoverable) {
    vote(Vote::recoverable);
    participant.log_prepare(record, step);
    EXPECT_TRUE(participant.is_invalidated_by_work());
    participant.withdraw_vote(step);
    EXPECT_EQ(effects().back(), logged(Withdrawn{tid}));
    EXPECT_FALSE(participant.is_prepared());
    vote(Vote::read_only);
    EXPECT_EQ(participant.vote(), Vote::recoverable);
}

TEST_F(ParticipantTest, AServiceMayDeferAnEarlyVoteButNotARequestedOne) {
    participant.begin_early_vote({tid, kSecond, kSelf, 1, kSecond}, services, step);
    EXPECT_TRUE(participant.is_invalidated_by_work());
    answer(Vote::none);
    EXPECT_FALSE(participant.has_voted());
    EXPECT_EQ(participant.take_held_replies().size(), 1u);
    vote(Vote::none);
    EXPECT_EQ(participant.vote(), Vote::abort);
    EXPECT_EQ(participant.doom(), step.here(Reason::refused, kFiles));
}

TEST_F(ParticipantTest, ADoomedParticipantAsksNoServiceAndKeepsTheFirstCause) {
    participant.veto(step.here(Reason::node_lost));
    participant.veto(step.here(Reason::deadline));
    participant.request_vote(kSecond);
    EXPECT_TRUE(participant.collect_votes(services, step));
    EXPECT_EQ(effects(), Lines{});
    Report report;
    participant.sign(report);
    EXPECT_EQ(report.vote, Vote::abort);
    EXPECT_EQ(report.cause.reason, Reason::node_lost);
}

TEST_F(ParticipantTest, APreparedVoteIsReportedUnchangedAfterAVeto) {
    vote(Vote::recoverable);
    const uint32_t cast_with = serial;
    participant.veto(step.here(Reason::node_lost));
    participant.renew_serial(step);
    Report report;
    participant.sign(report);
    EXPECT_EQ(report.vote, Vote::recoverable);
    EXPECT_EQ(report.serial, cast_with);
}

}  // namespace
}  // namespace cinnabar::commit
