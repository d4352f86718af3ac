// What must change nothing: requests and messages that the protocol cannot lead to, or that come
// twice. And who works, votes, and is told of the end, in which order.
#include "machine_fixture.hpp"

namespace cinnabar::commit {
namespace {

TEST_F(MachineTest, RequestsOfATransactionThatIsNotHere) {
    const Tid unknown{kHere, 7};
    EXPECT_EQ(refuses(RequestCommit{unknown}), Refusal::unknown);
    EXPECT_EQ(refuses(RequestAbort{unknown}), Refusal::unknown);
    EXPECT_EQ(refuses(MakeCall{unknown, kThere}), Refusal::unknown);
    EXPECT_EQ(refuses(Enter{unknown, kTable}), Refusal::unknown);
    ignores(VoteGiven{unknown, kTable, 1, Vote::recoverable});
    ignores(EndDone{unknown, kTable});
    ignores(Received{kThere, Voted{unknown, {}}});
    ignores(Received{kThere, Acknowledged{unknown}});
}

TEST_F(MachineTest, CommitWaitsForCalls) {
    machine.step(Begin{}, ears);
    machine.step(MakeCall{ears.tid, kThere}, ears);
    EXPECT_EQ(refuses(RequestCommit{ears.tid}), Refusal::calls_open);
}

TEST_F(MachineTest, OnlyTheOwnerCommits) {
    const CallTag call{{kThere, 1}, kThere, kHere, 1, kThere};
    machine.step(CallArrived{call, kTable}, ears);
    EXPECT_EQ(refuses(RequestCommit{call.tid}), Refusal::not_owner);
    EXPECT_EQ(refuses(RequestAbort{call.tid, true}), Refusal::not_owner);
    EXPECT_EQ(refuses(CallArrived{call, kTable}), Refusal::duplicate);
}

TEST_F(MachineTest, OnlyTheOwnerHandsItOver) {
    const CallTag call{{kThere, 1}, kThere, kHere, 1, kThere};
    machine.step(CallArrived{call, kTable}, ears);
    EXPECT_EQ(refuses(HandOver{call.tid, kElsewhere}), Refusal::not_owner);
    EXPECT_EQ(refuses(HandOver{{kHere, 7}, kElsewhere}), Refusal::unknown);
    machine.step(Begin{}, ears);
    const Tid tid = ears.tid;
    machine.step(MakeCall{tid, kThere}, ears);
    EXPECT_EQ(refuses(HandOver{tid, kElsewhere}), Refusal::calls_open);
    machine.step(CallReturned{tid, kThere, 1, ReplyTag{}}, ears);
    machine.step(HandOver{tid, kElsewhere}, ears);
    EXPECT_EQ(refuses(HandOver{tid, kThere}), Refusal::not_owner);
    EXPECT_EQ(refuses(RequestCommit{tid}), Refusal::not_owner);
    // A process without a log has to name a coordinator first.
    Machine client{Options{.self = {{NodeId::kWithoutLog | 1}, 1}, .can_coordinate = false}};
    client.step(Begin{}, ears);
    client.step(HandOver{ears.tid, kThere}, ears);
    EXPECT_EQ(ears.refusal, Refusal::unnamed);
}

// The coordinator had not noticed the restart, so its message went to the earlier incarnation.
TEST_F(MachineTest, AHandOverThatMayBeLostWithASessionAborts) {
    const NodeLife heir{kElsewhere.node, 2};
    machine.step(Begin{}, ears);
    machine.step(HandOver{ears.tid, heir}, ears);
    ears.sent.clear();
    machine.step(PeerLost{kElsewhere}, ears);
    EXPECT_TRUE(machine.transactions().empty());
    ASSERT_EQ(ears.sent.size(), 1u);
    EXPECT_EQ(ears.sent[0].first, heir.node);
    EXPECT_EQ(std::get<Ended>(ears.sent[0].second).cause.reason, Reason::owner_lost);
}

// It may be said twice, and late.
TEST_F(MachineTest, ATransactionIsHandedOverOnce) {
    const Tid tid{kThere, 1};
    const HandedOver message{tid, kThere, kHere, {kThere}};
    machine.step(Received{kThere, message}, ears);
    EXPECT_EQ(ears.tid, tid);
    const auto only_confirms = [&](const HandedOver& repeated) {
        const std::string before = machine.dump();
        ears.sent.clear();
        machine.step(Received{kThere, repeated}, ears);
        EXPECT_EQ(machine.dump(), before);
        ASSERT_EQ(ears.sent.size(), 1u);
        EXPECT_EQ(std::get<Unanswered>(ears.sent[0].second).answer, Answer::detached);
    };
    only_confirms(message);
    only_confirms({tid, kThere, kElsewhere, {kThere}});
    machine.step(HandOver{tid, kElsewhere}, ears);
    only_confirms(message);
    machine.step(Received{kThere, Ended{tid, Outcome::aborted, {}}}, ears);
    EXPECT_TRUE(machine.transactions().empty());
    // The coordinator would otherwise wait for an owner that has given up.
    ears.sent.clear();
    machine.step(Received{kThere, message}, ears);
    EXPECT_TRUE(machine.transactions().empty());
    EXPECT_EQ(std::get<Ended>(ears.sent.front().second).outcome, Outcome::aborted);
    // Nor is one taken over that an earlier life of this node should coordinate.
    const HandedOver lost{{kThere, 2}, {kHere.node, 0}, kHere, {kThere}};
    ignores(Received{kThere, lost});
    const CallTag call{lost.tid, kElsewhere, kHere, 1, {}};
    machine.step(CallArrived{call, kTable}, ears);
    ignores(Received{kThere, lost});
}

// It may come late.
TEST_F(MachineTest, AnEarlierLifeOfAVoterPaysNoDebt) {
    const Tid tid{kHere, 1};
    const NodeLife before{{5}, 1}, voter{{5}, 2}, after{{5}, 3};
    machine.step(Recovered{Decided{tid, Outcome::committed, {{voter, false}}}, Lsn{64}}, ears);
    machine.step(PeerFound{before}, ears);
    EXPECT_FALSE(ears.is_forgotten);
    machine.step(PeerFound{after}, ears);
    EXPECT_TRUE(ears.is_forgotten);
}

// It was restored from a copy, and has heard the outcome since. A late answer is no news.
TEST_F(MachineTest, WhoHasHeardTheOutcomeNeedsNoOperator) {
    Machine restored{Options{.self = {kHere.node, 5}, .restored = 4}};
    const Tid tid{kThere, 1};
    const Report vote{.node = kHere, .serial = 1, .vote = Vote::recoverable};
    restored.step(Recovered{Prepared{tid, kThere, vote, {kTable}}, Lsn{64}}, ears);
    restored.step(Received{kThere, Ended{tid, Outcome::committed, {}}}, ears);
    ears.alarmed.clear();
    const Cause no_record{Reason::unknown, kThere.node};
    restored.step(Received{kThere, Ended{tid, Outcome::aborted, no_record}}, ears);
    EXPECT_EQ(ears.alarmed, "");
}

TEST_F(MachineTest, ACallForAnEarlierLife) {
    const CallTag call{{kThere, 1}, kThere, {kHere.node, 0}, 1, kThere};
    EXPECT_EQ(refuses(CallArrived{call, kTable}), Refusal::restarted);
    // It was to coordinate, and has forgotten.
    const CallTag named{{kThere, 1}, kThere, kHere, 1, {kHere.node, 0}};
    EXPECT_EQ(refuses(CallArrived{named, kTable}), Refusal::restarted);
}

TEST_F(MachineTest, AVoteCountsOnce) {
    begin_with_a_service();
    machine.step(RequestCommit{ears.tid}, ears);
    ignores(VoteGiven{ears.tid, kTable, ears.question + 1, Vote::abort});
    ignores(VoteGiven{ears.tid, ServiceId{9}, ears.question, Vote::abort});
    machine.step(VoteGiven{ears.tid, kTable, ears.question, Vote::recoverable}, ears);
    EXPECT_EQ(ears.outcome, Outcome::committed);
    ignores(VoteGiven{ears.tid, kTable, ears.question, Vote::abort});
    EXPECT_EQ(refuses(RequestAbort{ears.tid}), Refusal::ending);
    EXPECT_EQ(ears.told, std::vector{Ending::committed});
}

// What it does for the transaction would not be undone.
TEST_F(MachineTest, AServiceIsToldOfTheEndWhenItHasVoted) {
    begin_with_a_service();
    machine.step(RequestCommit{ears.tid}, ears);
    machine.step(DeadlinePassed{ears.tid}, ears);
    EXPECT_EQ(ears.outcome, Outcome::aborted);
    EXPECT_EQ(ears.cause, (Cause{Reason::deadline, kHere.node, kTable}));
    EXPECT_TRUE(ears.told.empty());
    machine.step(VoteGiven{ears.tid, kTable, ears.question, Vote::recoverable}, ears);
    EXPECT_EQ(ears.told, std::vector{Ending::aborted});
}

TEST_F(MachineTest, AServiceIsToldOfTheEndWhenItHasLeft) {
    machine.step(Begin{}, ears);
    machine.step(Enter{ears.tid, kTable}, ears);
    EXPECT_EQ(refuses(RequestCommit{ears.tid}), Refusal::calls_open);
    machine.step(DeadlinePassed{ears.tid}, ears);
    EXPECT_EQ(ears.cause.service, kTable);
    EXPECT_TRUE(ears.told.empty());
    EXPECT_EQ(refuses(Enter{ears.tid, kTable}), Refusal::ending);
    machine.step(Leave{ears.tid, kTable}, ears);
    EXPECT_EQ(ears.told, std::vector{Ending::aborted});
}

// Who has refused has undone its part, whenever the end comes; who was overruled has not.
TEST_F(MachineTest, WhoHasRefusedIsNotToldToUndo) {
    for (const bool is_overruled : {false, true}) {
        ears.told.clear();
        begin_with_a_service();
        machine.step(Enter{ears.tid, ServiceId{8}}, ears);
        machine.step(Leave{ears.tid, ServiceId{8}}, ears);
        machine.step(RequestCommit{ears.tid}, ears);  // asks it last
        machine.step(VoteGiven{ears.tid, ServiceId{8}, ears.question, Vote::abort, is_overruled},
                     ears);
        machine.step(DeadlinePassed{ears.tid}, ears);
        EXPECT_EQ(ears.told.size(), is_overruled ? 1u : 0u);
        machine.step(VoteGiven{ears.tid, kTable, ears.question - 1, Vote::recoverable}, ears);
        EXPECT_EQ(ears.told.size(), is_overruled ? 2u : 1u);
        for (const ServiceId service : {kTable, ServiceId{8}})
            machine.step(EndDone{ears.tid, service}, ears);
        EXPECT_TRUE(machine.transactions().empty());
    }
}

TEST_F(MachineTest, WhatComesWhileAServiceVotesIsVotedOnAgain) {
    begin_with_a_service();
    machine.step(RequestCommit{ears.tid}, ears);
    const uint32_t first = ears.question;
    machine.step(Enter{ears.tid, kTable}, ears);  // by another service that votes
    machine.step(Leave{ears.tid, kTable}, ears);
    EXPECT_EQ(ears.question, first);  // one at a time
    machine.step(VoteGiven{ears.tid, kTable, first, Vote::read_only}, ears);
    EXPECT_NE(ears.question, first);
    EXPECT_FALSE(ears.outcome);
    machine.step(VoteGiven{ears.tid, kTable, ears.question, Vote::recoverable}, ears);
    EXPECT_EQ(ears.outcome, Outcome::committed);
}

// It has undone its part, and would vote otherwise if it were asked again.
TEST_F(MachineTest, ARefusalHoldsWhateverHasComeSince) {
    begin_with_a_service();
    machine.step(RequestCommit{ears.tid}, ears);
    machine.step(Enter{ears.tid, kTable}, ears);  // by another service that votes
    machine.step(Leave{ears.tid, kTable}, ears);
    machine.step(VoteGiven{ears.tid, kTable, ears.question, Vote::abort}, ears);
    EXPECT_EQ(ears.outcome, Outcome::aborted);
    EXPECT_EQ(ears.cause.reason, Reason::refused);
}

TEST_F(MachineTest, AFullLogIsAnAbort) {
    begin_with_a_service();
    ears.log_full = true;
    machine.step(RequestCommit{ears.tid}, ears);
    machine.step(VoteGiven{ears.tid, kTable, ears.question, Vote::recoverable}, ears);
    EXPECT_EQ(ears.outcome, Outcome::aborted);
    EXPECT_EQ(ears.told, std::vector{Ending::aborted});
}

// T16
TEST_F(MachineTest, AStrangerMovesNothing) {
    constexpr NodeLife kCoordinator{{4}, 1};
    const CallTag call{{kThere, 1}, kThere, kHere, 1, kCoordinator};
    const Tid tid = call.tid;
    const std::vector<Message> words = {Prepare{tid, kCoordinator},
                                        Voted{tid, {report_of(kThere, Vote::recoverable)}},
                                        Commit{tid, kCoordinator},
                                        Ended{tid, Outcome::committed, {}},
                                        Ended{tid, Outcome::aborted, {}},
                                        Unanswered{tid, Answer::forgotten},
                                        Unanswered{tid, Answer::dropped},
                                        Decide{tid, kCoordinator, {}},
                                        HandedOver{tid, kCoordinator, kHere, {kThere}}};
    const auto expect_refused = [&](size_t from) {
        for (size_t i = from; i < words.size(); ++i)
            EXPECT_EQ(refuses(Received{kElsewhere, words[i]}), Refusal::stranger) << i;
    };
    expect_refused(words.size() - 2);  // these would begin it here
    machine.step(CallArrived{call, kTable}, ears);
    expect_refused(0);
    machine.step(HandlerLeft{call, kTable, EarlyVote::always}, ears);
    machine.step(VoteGiven{tid, kTable, ears.question, Vote::recoverable}, ears);
    expect_refused(0);
    // Nor does its owner say that it has committed.
    EXPECT_EQ(refuses(Received{kThere, Ended{tid, Outcome::committed, {}}}), Refusal::stranger);
}

// The call has timed out at its caller, and the abort has overtaken it.
TEST_F(MachineTest, ALateCallIsRefusedOnlyIfItsOwnCallerHasReportedTheEnd) {
    const CallTag call{{kThere, 1}, kThere, kHere, 1, kThere};
    machine.step(Received{kThere, Ended{call.tid, Outcome::aborted, {}}}, ears);
    EXPECT_EQ(refuses(CallArrived{call, kTable}), Refusal::ending);
    const CallTag next{{kThere, 2}, kThere, kHere, 1, kThere};
    machine.step(Received{kElsewhere, Ended{next.tid, Outcome::aborted, {}}}, ears);
    machine.step(CallArrived{next, kTable}, ears);
    EXPECT_TRUE(machine.transactions().contains(next.tid));
}

// Others would believe this node, as the owner or the coordinator.
TEST_F(MachineTest, AStrangerMakesNobodySayAborted) {
    const std::vector<Report> voters = {report_of(kThere, Vote::recoverable)};
    EXPECT_EQ(refuses(Received{kElsewhere, Commit{{kHere, 1}, kThere, voters}}), Refusal::stranger);
    const std::string before = machine.dump();
    machine.step(Received{kElsewhere, Commit{{kThere, 1}, kHere, voters}}, ears);
    EXPECT_EQ(ears.sent.size(), 1u);
    EXPECT_EQ(machine.dump(), before);
}

TEST_F(MachineTest, AnOwnerThatHidesItsCallCommitsNothing) {
    const CallTag call{{kThere, 1}, kThere, kHere, 1, kHere};
    machine.step(CallArrived{call, kTable}, ears);
    machine.step(HandlerLeft{call, kTable}, ears);
    machine.step(Received{kThere, Commit{call.tid, kHere, {{kThere, 1, Vote::read_only}}}}, ears);
    EXPECT_EQ(ears.told, std::vector{Ending::aborted});
}

TEST_F(MachineTest, WhoHasRefusedCannotBeToldToCommit) {
    const CallTag call{{kThere, 1}, kThere, kHere, 1, kThere};
    machine.step(CallArrived{call, kTable}, ears);
    machine.step(HandlerLeft{call, kTable, EarlyVote::always}, ears);
    machine.step(VoteGiven{call.tid, kTable, ears.question, Vote::abort}, ears);
    ignores(Received{kThere, Ended{call.tid, Outcome::committed, {}}});
    EXPECT_NE(ears.alarmed, "");
}

TEST_F(MachineTest, AVoteThatCannotBeAskedForIsNotWaitedFor) {
    machine.step(Begin{}, ears);
    machine.step(MakeCall{ears.tid, kThere}, ears);
    machine.step(CallReturned{ears.tid, kThere, 1, ReplyTag{}}, ears);
    machine.step(RequestCommit{ears.tid}, ears);
    ignores(Unreached{ears.tid, kElsewhere.node});
    machine.step(Unreached{ears.tid, kThere.node}, ears);
    EXPECT_EQ(ears.cause, (Cause{Reason::node_lost, kThere.node}));
}

TEST_F(MachineTest, AnOrphanAsksUntilItsCoordinatorIsGoneToo) {
    const CallTag call{{kThere, 1}, kThere, kHere, 1, kElsewhere};
    machine.step(CallArrived{call, kTable, ServiceClass::standard}, ears);
    machine.step(HandlerLeft{call, kTable}, ears);
    ignores(Unreached{call.tid, kElsewhere.node});
    machine.step(PeerLost{kThere}, ears);
    machine.step(RetryDue{call.tid}, ears);
    EXPECT_EQ(ears.sent.size(), 2u);
    machine.step(Unreached{call.tid, kElsewhere.node}, ears);
    EXPECT_EQ(ears.told, std::vector{Ending::lost});
}

TEST_F(MachineTest, WhoIsBoundWaitsForACoordinatorOutOfReach) {
    const CallTag call{{kThere, 1}, kThere, kHere, 1, kElsewhere};
    machine.step(CallArrived{call, kTable}, ears);
    machine.step(HandlerLeft{call, kTable, EarlyVote::always}, ears);
    machine.step(VoteGiven{call.tid, kTable, ears.question, Vote::volatile_state}, ears);
    machine.step(PeerLost{kThere}, ears);
    ignores(Unreached{call.tid, kElsewhere.node});
}

TEST_F(MachineTest, AnOutcomeThatContradicts) {
    const CallTag call{{kThere, 1}, kThere, kHere, 1, kThere};
    machine.step(CallArrived{call, kTable}, ears);
    machine.step(HandlerLeft{call, kTable, EarlyVote::always}, ears);
    machine.step(VoteGiven{call.tid, kTable, ears.question, Vote::recoverable}, ears);
    machine.step(Received{kThere, Ended{call.tid, Outcome::committed, {}}}, ears);
    EXPECT_EQ(ears.told, std::vector{Ending::committed});
    ears.alarmed.clear();
    // A late question hears "no record" when the coordinator has forgotten it.
    const Cause no_record{Reason::unknown, kThere.node};
    ignores(Received{kThere, Ended{call.tid, Outcome::aborted, no_record}});
    EXPECT_EQ(ears.alarmed, "");
    ignores(Received{kThere, Ended{call.tid, Outcome::aborted, {}}});
    EXPECT_NE(ears.alarmed, "");
}

TEST_F(MachineTest, WhoWasNeverToldOfATransactionCannotCommitIt) {
    const Tid tid{kThere, 1};
    machine.step(Received{kThere, Commit{tid, kHere, {}}}, ears);
    ASSERT_EQ(ears.sent.size(), 1u);
    EXPECT_EQ(std::get<Ended>(ears.sent.back().second).outcome, Outcome::aborted);
    EXPECT_TRUE(machine.transactions().empty());
    // Nor does a call that comes late begin it.
    machine.step(CallArrived{{tid, kThere, kHere, 1, kHere}, kTable}, ears);
    EXPECT_EQ(ears.refusal, Refusal::ending);
}

// Somebody else has called this node before the owner named it, in a call that left nothing.
TEST_F(MachineTest, WhoeverIsAskedToCommitCoordinates) {
    constexpr NodeLife here{kHere.node, 5};
    const CallTag call{{kThere, 1}, kElsewhere, here, 1, {}};
    CallSet one;
    one.insert(1);
    const Report owner{
        .node = kThere, .serial = 1, .vote = Vote::read_only, .made = {{kElsewhere, one}}};
    const Report other{.node = kElsewhere,
                       .serial = 1,
                       .vote = Vote::read_only,
                       .heard = {{kThere, one}},
                       .made = {{here, one}}};
    for (const bool has_restarted : {false, true}) {
        Machine node{Options{.self = here}};
        node.step(CallArrived{call, kTable, ServiceClass::standard}, ears);
        node.step(HandlerLeft{call, kTable}, ears);
        ears.sent.clear();
        const NodeLife named{here.node, has_restarted ? 4U : 5U};
        node.step(Received{kThere, Commit{call.tid, named, {owner, other}}}, ears);
        EXPECT_EQ(ears.alarmed, "");
        ASSERT_FALSE(ears.sent.empty());
        EXPECT_EQ(ears.sent.front().first, kThere.node);
        // An earlier life may have told others that it knows nothing: so it has aborted.
        EXPECT_EQ(std::get<Ended>(ears.sent.front().second).outcome,
                  has_restarted ? Outcome::aborted : Outcome::committed);
    }
}

// Of the class `immediate`, whatever it does after it was told that the end begins.
TEST_F(MachineTest, WhoWorksOnHearsTheEndToo) {
    constexpr ServiceId window{2};
    for (const bool is_through : {false, true}) {
        Machine node{Options{.self = kHere}};
        ears.told.clear();
        node.step(Begin{}, ears);
        for (const auto& [service, role] :
             {std::pair(kTable, ServiceClass::two_phase), {window, ServiceClass::immediate}}) {
            node.step(Enter{ears.tid, service, role}, ears);
            node.step(Leave{ears.tid, service}, ears);
        }
        node.step(RequestCommit{ears.tid}, ears);
        EXPECT_EQ(ears.told, std::vector{Ending::begins});
        // The table opens another window in order to vote.
        if (is_through) node.step(EndDone{ears.tid, window}, ears);
        node.step(Enter{ears.tid, window, ServiceClass::immediate}, ears);
        node.step(Leave{ears.tid, window}, ears);
        if (!is_through) node.step(EndDone{ears.tid, window}, ears);
        node.step(VoteGiven{ears.tid, kTable, ears.question, Vote::read_only}, ears);
        EXPECT_EQ(ears.told, (std::vector{Ending::begins, Ending::committed}));
        node.step(EndDone{ears.tid, window}, ears);
        EXPECT_TRUE(node.transactions().empty());
    }
}

// Two transactions that wait for each other's locks each work somewhere, and hold a lock elsewhere.
TEST_F(MachineTest, WhoWorksHoldsUpNobodyElseAtTheEnd) {
    constexpr ServiceId waiting{2};
    begin_with_a_service();
    machine.step(Enter{ears.tid, waiting}, ears);
    machine.step(DeadlinePassed{ears.tid}, ears);
    EXPECT_EQ(ears.told, std::vector{Ending::aborted});
    machine.step(EndDone{ears.tid, kTable}, ears);
    EXPECT_FALSE(ears.is_forgotten);
    machine.step(Leave{ears.tid, waiting}, ears);
    EXPECT_EQ(ears.told, (std::vector{Ending::aborted, Ending::aborted}));
    machine.step(EndDone{ears.tid, waiting}, ears);
    EXPECT_TRUE(ears.is_forgotten);
}

TEST_F(MachineTest, WhoeverTakesPartCanMakeItAbort) {
    begin_with_a_service();
    machine.step(RequestAbort{ears.tid, false}, ears);
    EXPECT_FALSE(ears.outcome);  // its owner may still report the error
    machine.step(Enter{ears.tid, kTable}, ears);
    machine.step(Leave{ears.tid, kTable}, ears);
    machine.step(RequestCommit{ears.tid}, ears);
    EXPECT_EQ(ears.outcome, Outcome::aborted);
    EXPECT_EQ(ears.cause.reason, Reason::refused);
}

// --- who comes while others vote -----------------------------------------------------------------

TEST_F(MachineTest, AServiceThatIsCalledInOrderToVoteVotesToo) {
    constexpr ServiceId called{2};
    begin_with_a_service();
    machine.step(RequestCommit{ears.tid}, ears);
    const uint32_t first = ears.question;
    machine.step(Enter{ears.tid, called}, ears);
    machine.step(Leave{ears.tid, called}, ears);
    EXPECT_GT(ears.question, first);
    machine.step(VoteGiven{ears.tid, kTable, first, Vote::read_only}, ears);
    EXPECT_FALSE(ears.outcome);
    machine.step(VoteGiven{ears.tid, called, ears.question, Vote::read_only}, ears);
    EXPECT_EQ(ears.outcome, Outcome::committed);
}

TEST_F(MachineTest, ANodeThatIsCalledInOrderToVoteVotesToo) {
    begin_with_a_service();
    machine.step(RequestCommit{ears.tid}, ears);
    machine.step(MakeCall{ears.tid, kThere}, ears);
    machine.step(CallReturned{ears.tid, kThere, 1, ReplyTag{}}, ears);
    machine.step(VoteGiven{ears.tid, kTable, ears.question, Vote::read_only}, ears);
    EXPECT_FALSE(ears.outcome);
    ASSERT_FALSE(ears.sent.empty());
    EXPECT_TRUE(std::holds_alternative<Prepare>(ears.sent.back().second));
    const Report vote = report_of(kThere, Vote::read_only);
    machine.step(Received{kThere, Voted{ears.tid, {vote}}}, ears);
    EXPECT_EQ(ears.outcome, Outcome::committed);
}

TEST_F(MachineTest, TheClassDelayedWaitsUntilAllOthersAreThrough) {
    constexpr ServiceId window{2}, memory{3};
    machine.step(Begin{}, ears);
    for (const auto& [service, role] :
         {std::pair(memory, ServiceClass::delayed), {window, ServiceClass::standard}}) {
        machine.step(Enter{ears.tid, service, role}, ears);
        machine.step(Leave{ears.tid, service}, ears);
    }
    machine.step(RequestCommit{ears.tid}, ears);
    EXPECT_EQ(ears.told.size(), 1u);
    machine.step(EndDone{ears.tid, window}, ears);
    EXPECT_EQ(ears.told.size(), 2u);
}

TEST_F(MachineTest, OnlyTheCoordinatorAnswersForWhatItDoesNotKnow) {
    const Tid tid{kThere, 1};
    machine.step(Received{kThere, Inquiry{tid, kElsewhere, true}}, ears);
    EXPECT_EQ(std::get<Unanswered>(ears.sent.back().second).answer, Answer::not_mine);
    machine.step(Received{kThere, Inquiry{tid, kHere, true}}, ears);
    EXPECT_EQ(std::get<Ended>(ears.sent.back().second).outcome, Outcome::aborted);
}

}  // namespace
}  // namespace cinnabar::commit
