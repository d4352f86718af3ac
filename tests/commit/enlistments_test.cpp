// Enlistments: when the local services are asked and notified, and which answers count.
#include "commit/enlistments.hpp"

#include "part_fixture.hpp"

namespace cinnabar::commit {
namespace {

class EnlistmentsTest : public PartTest {
  protected:
    void work(ServiceId id, ServiceClass role = ServiceClass::two_phase) {
        services.enter(id, role);
        services.leave(id);
    }

    Enlistments services;
};

TEST_F(EnlistmentsTest, EachServiceIsAskedOnceAndTheStrongestVoteWins) {
    work(kFiles);
    work(kLocks);
    services.request_votes(false, step);
    services.record_vote(kFiles, {Vote::recoverable});
    services.request_votes(false, step);
    EXPECT_EQ(effects(), (Lines{"ask 1", "ask 2"}));
    EXPECT_EQ(services.blocking(), kLocks);
    services.record_vote(kLocks, {Vote::read_only});
    EXPECT_EQ(services.combined_vote(), Vote::recoverable);
    EXPECT_EQ(services.recoverable(), std::vector{kFiles});

    EXPECT_FALSE(services.notify(Ending::committed, Lsn{7}, step));
    EXPECT_EQ(effects(), Lines{"notify 1 committed after 7"});
}

TEST_F(EnlistmentsTest, WorkDuringARequestMakesTheAnswerStale) {
    work(kFiles);
    services.request_votes(true, step);
    work(kFiles);
    services.record_vote(kFiles, {Vote::read_only});
    EXPECT_EQ(services.combined_vote(), Vote::none);
    services.request_votes(false, step);
    EXPECT_EQ(effects(), (Lines{"ask 1 early", "ask 1"}));
    EXPECT_FALSE(services.is_asked(kFiles, 1));
    EXPECT_TRUE(services.is_asked(kFiles, 2));
}

TEST_F(EnlistmentsTest, AnOverruledServiceIsNotifiedOfTheAbort) {
    work(kFiles);
    services.request_votes(false, step);
    services.record_vote(kFiles, {Vote::abort, true});
    services.notify(Ending::aborted, {}, step);
    EXPECT_EQ(effects(), (Lines{"ask 1", "notify 1 aborted"}));
}

TEST_F(EnlistmentsTest, ARunningHandlerDelaysOnlyItsOwnService) {
    services.enter(kFiles, ServiceClass::standard);
    work(kLocks, ServiceClass::standard);
    services.notify(Ending::aborted, {}, step);
    EXPECT_EQ(effects(), Lines{"notify 2 aborted"});
    services.leave(kFiles);
    services.notify(Ending::aborted, {}, step);
    EXPECT_EQ(effects(), Lines{"notify 1 aborted"});
}

TEST_F(EnlistmentsTest, ADelayedServiceIsNotifiedAfterTheOthersHaveFinished) {
    work(kLocks, ServiceClass::delayed);
    work(kFiles, ServiceClass::standard);
    EXPECT_FALSE(services.notify(Ending::committed, {}, step));
    EXPECT_EQ(effects(), Lines{"notify 1 committed"});
    EXPECT_FALSE(services.on_notified(kLocks));
    EXPECT_TRUE(services.on_notified(kFiles));
    EXPECT_FALSE(services.notify(Ending::committed, {}, step));
    EXPECT_EQ(effects(), Lines{"notify 2 committed"});
    services.on_notified(kLocks);
    EXPECT_TRUE(services.notify(Ending::committed, {}, step));
}

TEST_F(EnlistmentsTest, AnImmediateServiceThatWorksAgainIsNotifiedAgain) {
    work(kFiles, ServiceClass::immediate);
    services.begin_round(true, step);
    EXPECT_EQ(effects(), Lines{});
    services.begin_round(false, step);
    work(kFiles, ServiceClass::immediate);
    services.on_notified(kFiles);
    services.notify(Ending::committed, {}, step);
    EXPECT_EQ(effects(), (Lines{"notify 1 begins", "notify 1 committed"}));
}

TEST_F(EnlistmentsTest, AskingWhileAHandlerRunsIsABug) {
    services.enter(kFiles, ServiceClass::two_phase);
    EXPECT_DEATH(services.request_votes(false, step), "check failed");
}

}  // namespace
}  // namespace cinnabar::commit
