// Who waits for another's decision: voters, owners whose coordinator is elsewhere, coordinators
// that have a register decide; and operators, who decide for them.
#include <algorithm>

#include "machine_fixture.hpp"

namespace cinnabar::commit {
namespace {

// A node that has a register decide.
class RegisterTest : public MachineTest {
  protected:
    static constexpr NodeLife kRegister{{99}, 1};
    Machine node{Options{.self = kHere, .decision_register = kRegister.node}};
};

// What the last of them had voted on was void, and it has nothing else of the transaction.
TEST_F(RegisterTest, HearsWhenNobodyIsOwedAnythingAnyMore) {
    Report vote = report_of(kThere, Vote::recoverable);
    node.step(Begin{}, ears);
    const Tid tid = ears.tid;
    node.step(MakeCall{tid, kThere}, ears);
    node.step(CallReturned{tid, kThere, 1, ReplyTag{.reports = {vote}}}, ears);
    node.step(RequestCommit{tid}, ears);
    ASSERT_TRUE(std::holds_alternative<Decide>(ears.sent.back().second));
    vote.serial = 2, vote.vote = Vote::read_only, vote.released = true;
    node.step(Received{kThere, Voted{tid, {vote}}}, ears);
    node.step(Received{kRegister, Ended{tid, Outcome::committed, {}, kHere}}, ears);
    EXPECT_EQ(ears.outcome, Outcome::committed);
    EXPECT_EQ(ears.sent.back().first, kRegister.node);
    EXPECT_TRUE(std::holds_alternative<Acknowledged>(ears.sent.back().second));
}

// It had asked as a voter, and hears it twice. Others may still be owed the outcome.
TEST_F(RegisterTest, IsNotToldToForgetByWhoOnlyAsked) {
    node.step(Received{kRegister, Ended{{kThere, 1}, Outcome::committed, {}}}, ears);
    EXPECT_TRUE(ears.sent.empty());
}

// An owner without a log, whose transaction another node coordinates.
class ClientTest : public MachineTest {
  protected:
    static constexpr NodeLife kClient{{NodeId::kWithoutLog | 1}, 1};
    void SetUp() override {
        client.step(Begin{}, ears);
        client.step(MakeCall{ears.tid, kThere}, ears);
        client.step(CallReturned{ears.tid, kThere, 1, ReplyTag{}}, ears);
    }
    Machine client{Options{.self = kClient, .can_coordinate = false}};
};

TEST_F(ClientTest, VotesAnewWhenItWasCalledBack) {
    const CallTag back{ears.tid, kThere, kClient, 1, kThere};
    client.step(CallArrived{back, kTable, ServiceClass::standard}, ears);
    client.step(HandlerLeft{back, kTable, EarlyVote::always}, ears);
    client.step(RequestCommit{ears.tid}, ears);
    ASSERT_FALSE(ears.sent.empty());
    EXPECT_TRUE(std::holds_alternative<Commit>(ears.sent.back().second));
}

// Its coordinator will never say anything. Who has not asked for commit knows that there was none.
TEST_F(ClientTest, WaitsForNobodyWhoIsWrittenOff) {
    for (const bool commits : {true, false}) {
        ears = {};
        SetUp();
        if (commits) client.step(RequestCommit{ears.tid}, ears);
        client.step(WriteOff{kThere.node}, ears);
        EXPECT_EQ(ears.outcome, commits ? Outcome::undecided : Outcome::aborted);
        EXPECT_TRUE(ears.is_forgotten);
    }
}

// It asks to commit again when the coordinator has committed, and has given it up.
TEST_F(MachineTest, WhoWasGivenUpHearsNoOtherOutcome) {
    constexpr NodeLife client{{NodeId::kWithoutLog | 2}, 1};
    const Tid tid{client, 1};
    machine.step(Recovered{Decided{tid, Outcome::committed, {{client, false}}}, Lsn{64}}, ears);
    for (uint32_t i = 0; i <= Options{}.tells_max; ++i) machine.step(RetryDue{tid}, ears);
    EXPECT_TRUE(ears.is_forgotten);
    machine.step(Received{client, Commit{tid, kHere, {}}}, ears);
    EXPECT_EQ(std::get<Unanswered>(ears.sent.back().second).answer, Answer::forgotten);
}

// The coordinator has restarted, and never had met the register that it uses.
TEST_F(MachineTest, WhereNobodyKnowsAnOperatorIsAskedFor) {
    constexpr NodeLife elsewhere{{99}, 1};
    Machine voter{Options{.self = kHere, .decision_register = elsewhere.node}};
    const Tid tid{kThere, 1};
    const Report vote{.node = kHere, .serial = 1, .vote = Vote::recoverable};
    voter.step(Recovered{Prepared{tid, kThere, vote, {kTable}}, Lsn{64}}, ears);
    voter.step(Received{elsewhere, Unanswered{tid, Answer::not_mine}}, ears);
    voter.step(Received{kThere, Unanswered{tid, Answer::ask_operator}}, ears);
    EXPECT_EQ(ears.alarmed, "");  // the register may have met it by now
    voter.step(Received{elsewhere, Unanswered{tid, Answer::not_mine}}, ears);
    EXPECT_NE(ears.alarmed, "");
    EXPECT_TRUE(voter.transactions().at(tid).needs_operator());
}

// T33: its request comes a second time. Others are not told that it has aborted.
TEST_F(MachineTest, ARepeatedRequestToCommitUndoesNothing) {
    const Tid tid{kThere, 1};
    machine.step(Recovered{Decided{tid, Outcome::committed, {{kThere, true}}}, Lsn{64}}, ears);
    machine.step(Received{kThere, Acknowledged{tid}}, ears);
    EXPECT_TRUE(ears.is_forgotten);
    ears.sent.clear();
    machine.step(Received{kThere, Commit{tid, kHere, {{.node = kElsewhere}}}}, ears);
    ASSERT_EQ(ears.sent.size(), 1u);
    EXPECT_EQ(std::get<Unanswered>(ears.sent.back().second).answer, Answer::forgotten);
}

// A reader is lost when it has voted, and its locks with it, while another node is yet to vote.
TEST_F(MachineTest, WhatIsLostAfterItsVoteAborts) {
    machine.step(Begin{}, ears);
    for (const NodeLife& callee : {kThere, kElsewhere}) {
        machine.step(MakeCall{ears.tid, callee}, ears);
        Report report = report_of(callee, callee == kThere ? Vote::read_only : Vote::none);
        report.told = true;
        machine.step(CallReturned{ears.tid, callee, 1, ReplyTag{.reports = {report}}}, ears);
    }
    machine.step(RequestCommit{ears.tid}, ears);
    machine.step(PeerLost{kThere}, ears);
    const Report vote = report_of(kElsewhere, Vote::recoverable, 2);
    machine.step(Received{kElsewhere, Voted{ears.tid, {vote}}}, ears);
    EXPECT_EQ(ears.outcome, Outcome::aborted);
}

TEST_F(ClientTest, CanBeDoomedWhileItVotes) {
    client.step(Enter{ears.tid, kTable}, ears);
    client.step(Leave{ears.tid, kTable}, ears);
    client.step(RequestCommit{ears.tid}, ears);
    client.step(RequestAbort{ears.tid, false}, ears);
    client.step(VoteGiven{ears.tid, kTable, ears.question, Vote::read_only}, ears);
    EXPECT_EQ(ears.outcome, Outcome::aborted);
}

// --- a log that is full, and votes that change --------------------------------------------------

// It was not decided: nobody is owed anything.
TEST_F(MachineTest, ACommitThatCannotBeWrittenIsForgotten) {
    begin_with_a_service();
    machine.step(MakeCall{ears.tid, kThere}, ears);
    const Report vote = report_of(kThere, Vote::recoverable);
    machine.step(CallReturned{ears.tid, kThere, 1, ReplyTag{.reports = {vote}}}, ears);
    machine.step(RequestCommit{ears.tid}, ears);
    ears.log_full = true;
    machine.step(VoteGiven{ears.tid, kTable, ears.question, Vote::recoverable}, ears);
    EXPECT_EQ(ears.outcome, Outcome::aborted);
    EXPECT_EQ(ears.cause.reason, Reason::log_full);
    machine.step(EndDone{ears.tid, kTable}, ears);
    EXPECT_TRUE(ears.is_forgotten);
}

class VoterTest : public MachineTest {
  protected:
    const Tid tid{kThere, 1};

    // Its caller is the coordinator; the vote rides on the reply.
    void call(uint32_t number, Vote vote) {
        const CallTag tag{tid, kThere, kHere, number, kThere};
        machine.step(CallArrived{tag, kTable}, ears);
        machine.step(HandlerLeft{tag, kTable, EarlyVote::always}, ears);
        machine.step(VoteGiven{tid, kTable, ears.question, vote}, ears);
    }
};

// Else the coordinator forgets, and this node would ask it again after a crash.
TEST_F(VoterTest, WhoCannotWriteTheOutcomeDownHasNotHeardIt) {
    call(1, Vote::recoverable);
    ears.log_full = true;
    machine.step(Received{kThere, Ended{tid, Outcome::committed, {}}}, ears);
    EXPECT_TRUE(ears.told.empty());
    EXPECT_TRUE(ears.sent.empty());
    ears.log_full = false;
    machine.step(Received{kThere, Ended{tid, Outcome::committed, {}}}, ears);
    EXPECT_EQ(ears.told, std::vector{Ending::committed});
    machine.step(EndDone{tid, kTable}, ears);
    ASSERT_EQ(ears.sent.size(), 1u);
    EXPECT_TRUE(std::holds_alternative<Acknowledged>(ears.sent.front().second));
}

// The earlier vote is on record: a restart would find it, and wait for an outcome.
TEST_F(VoterTest, WhoRefusesAfterAVoteWritesThatDown) {
    call(1, Vote::recoverable);
    call(2, Vote::abort);
    machine.step(PeerLost{kThere}, ears);
    EXPECT_TRUE(ears.is_forgotten);
    ASSERT_EQ(ears.records.size(), 2u);
    EXPECT_EQ(std::get<Withdrawn>(ears.records.back()), Withdrawn{tid});
}

// --- operators ----------------------------------------------------------------------------------

class OperatorTest : public VoterTest {
  protected:
    void SetUp() override {
        call(1, Vote::recoverable);
        machine.step(Resolve{tid, Outcome::committed}, ears);
        EXPECT_EQ(ears.told, std::vector{Ending::committed});
        machine.step(EndDone{tid, kTable}, ears);
        EXPECT_FALSE(ears.is_forgotten);  // it wants to know
        EXPECT_TRUE(std::holds_alternative<Inquiry>(ears.sent.back().second));
    }
};

TEST_F(OperatorTest, WhoWasRightIsNotTold) {
    machine.step(Received{kThere, Ended{tid, Outcome::committed, {}}}, ears);
    EXPECT_EQ(ears.alarmed, "");
    EXPECT_TRUE(std::holds_alternative<Acknowledged>(ears.sent.back().second));
    EXPECT_TRUE(ears.is_forgotten);
}

TEST_F(OperatorTest, WhoWasWrongIsToldOfTheDamage) {
    machine.step(Received{kElsewhere, Ended{tid, Outcome::aborted, {}}}, ears);
    EXPECT_FALSE(ears.is_forgotten);  // that was nobody who knows
    machine.step(Received{kThere, Ended{tid, Outcome::aborted, {}}}, ears);
    EXPECT_TRUE(ears.alarmed.starts_with("an operator decided against the coordinator"))
        << ears.alarmed;
    EXPECT_TRUE(machine.transactions().at(tid).is_mismatch());
    EXPECT_TRUE(std::get<Acknowledged>(ears.sent.back().second).is_mismatch);
    machine.step(Forget{tid}, ears);
    EXPECT_TRUE(ears.is_forgotten);
    EXPECT_EQ(ears.told.size(), 1u);
}

TEST_F(OperatorTest, IsAskedForAfterARestart) {
    Machine again{Options{.self = {kHere.node, 2}}};
    for (const Record& record : ears.records) again.step(Recovered{record, Lsn{64}}, ears);
    ears.sent.clear();
    again.step(Restarted{}, ears);
    ASSERT_EQ(ears.sent.size(), 1u);
    EXPECT_TRUE(std::holds_alternative<Inquiry>(ears.sent.front().second));
    again.step(Received{kThere, Ended{tid, Outcome::aborted, {}}}, ears);
    EXPECT_TRUE(ears.alarmed.starts_with("an operator decided against the coordinator"));
    EXPECT_TRUE(again.transactions().at(tid).is_mismatch());
}

TEST_F(OperatorTest, WhoIsWrittenOffIsAskedNoMore) {
    machine.step(WriteOff{kElsewhere.node}, ears);
    EXPECT_FALSE(ears.is_forgotten);
    machine.step(WriteOff{kThere.node}, ears);
    EXPECT_TRUE(ears.alarmed.starts_with("an operator decided, and nobody knows")) << ears.alarmed;
    EXPECT_TRUE(ears.is_forgotten);
}

TEST_F(OperatorTest, WhoIsForgottenIsAskedNoMore) {
    EXPECT_EQ(machine.transactions().at(tid).awaited({}), std::vector{kThere.node});
    ears.log_full = true;
    EXPECT_EQ(refuses(Forget{tid}), Refusal::log_full);
    ears.log_full = false;
    machine.step(Forget{tid}, ears);
    EXPECT_TRUE(ears.alarmed.starts_with("an operator decided, and nobody knows")) << ears.alarmed;
    EXPECT_TRUE(ears.is_forgotten);
    Machine again{Options{.self = {kHere.node, 2}}};
    for (const Record& record : ears.records) again.step(Recovered{record, Lsn{64}}, ears);
    EXPECT_TRUE(again.transactions().empty());
}

TEST_F(VoterTest, IsNotForgottenBeforeItsEnd) {
    call(1, Vote::recoverable);
    EXPECT_EQ(refuses(Forget{tid}), Refusal::undecided);
    machine.step(Received{kThere, Ended{tid, Outcome::committed, {}}}, ears);
    EXPECT_EQ(refuses(Forget{tid}), Refusal::ending);  // its service is being told
}

TEST_F(MachineTest, WhatIsForgottenIsOwedToNobody) {
    const Tid tid{kHere, 1}, other{kHere, 2};
    for (const Tid& one : {tid, other}) {
        const Decided record{one, Outcome::committed, {{kThere, true}, {kElsewhere, true}}};
        machine.step(Recovered{record, Lsn{64}}, ears);
    }
    EXPECT_EQ(machine.transactions().at(tid).awaited({}),
              (std::vector{kThere.node, kElsewhere.node}));
    machine.step(Forget{tid}, ears);
    EXPECT_EQ(ears.records, (std::vector{Record(WrittenOff{{kThere, kOfNoTransaction | 1}}),
                                         Record(WrittenOff{{kElsewhere, kOfNoTransaction | 1}}),
                                         Record(Forgotten{tid})}));
    EXPECT_FALSE(machine.transactions().contains(tid));
    EXPECT_TRUE(machine.transactions().contains(other));
}

// T18: a node that was wiped never acknowledges.
TEST_F(MachineTest, WhoIsWrittenOffIsOwedNothing) {
    const Tid tid{kHere, 1};
    const Decided record{tid, Outcome::committed, {{kThere, true}, {kElsewhere, true}}};
    machine.step(Recovered{record, Lsn{64}}, ears);
    machine.step(WriteOff{kThere.node}, ears);
    EXPECT_FALSE(ears.is_forgotten);
    // A restart finds who is still owed it.
    Machine again{Options{.self = {kHere.node, 2}}};
    ASSERT_EQ(ears.records.size(), 2u);
    for (const Record& one : ears.records) again.step(Recovered{one, Lsn{64}}, ears);
    again.step(Restarted{}, ears);
    ASSERT_EQ(ears.sent.size(), 1u);
    EXPECT_EQ(ears.sent.front().first, kElsewhere.node);
    machine.step(WriteOff{kElsewhere.node}, ears);
    EXPECT_TRUE(ears.is_forgotten);
    EXPECT_EQ(ears.records.back(), Record(Forgotten{tid}));
}

// It comes back, and is bound by a vote that has committed.
TEST_F(MachineTest, T18_WhoIsWrittenOffHearsNoLie) {
    const Tid tid{kHere, 1};
    const Decided record{tid, Outcome::committed, {{kThere, true}}};
    const auto hears = [&](Machine& node, const NodeLife& voter) {
        node.step(Received{{kThere.node, 9}, Inquiry{tid, kHere, true, voter}}, ears);
        return ears.sent.back().second;
    };
    for (const bool is_full : {true, false}) {
        machine.step(Recovered{record, Lsn{64}}, ears);
        ears.log_full = is_full;
        machine.step(WriteOff{kThere.node}, ears);
        EXPECT_EQ(machine.transactions().empty(), !is_full);
    }
    EXPECT_EQ(std::get<Ended>(hears(machine, kThere)).outcome, Outcome::committed);
    // The log does not reach back to the transaction any more.
    Machine later{Options{.self = {kHere.node, 2}}};
    for (const Record& one : ears.records)
        if (std::holds_alternative<WrittenOff>(one)) later.step(Recovered{one, Lsn{64}}, ears);
    EXPECT_EQ(std::get<Unanswered>(hears(later, kThere)).answer, Answer::ask_operator);
    EXPECT_EQ(std::get<Ended>(hears(later, {kThere.node, 2})).outcome, Outcome::aborted);
    // It was only cut off, and goes on: what was begun since has not been written off.
    const Inquiry of_later{{{kHere.node, 2}, 1}, {kHere.node, 2}, true, kThere};
    later.step(Received{kThere, of_later}, ears);
    EXPECT_EQ(std::get<Ended>(ears.sent.back().second).outcome, Outcome::aborted);
}

TEST_F(MachineTest, WhoWasWrittenOffTwiceIsKnownByTheLastTime) {
    for (const uint32_t life : {5, 3})
        machine.step(Recovered{WrittenOff{{{kThere.node, life}, kOfNoTransaction | 1}}, Lsn{64}},
                     ears);
    machine.step(Received{kThere, Inquiry{{kHere, 7}, kHere, true, {kThere.node, 5}}}, ears);
    EXPECT_EQ(std::get<Unanswered>(ears.sent.back().second).answer, Answer::ask_operator);
}

// An operator had it aborted, and gave the coordinator up. That is back, also after a restart.
TEST_F(VoterTest, WhoHasUndoneACommitHearsOfTheDamage) {
    call(1, Vote::recoverable);
    machine.step(Resolve{tid, Outcome::aborted}, ears);
    machine.step(EndDone{tid, kTable}, ears);
    machine.step(WriteOff{kThere.node}, ears);
    EXPECT_TRUE(machine.transactions().empty());
    Machine again{Options{.self = {kHere.node, 2}}};
    for (const Record& record : ears.records) again.step(Recovered{record, Lsn{64}}, ears);
    for (Machine* const node : {&machine, &again}) {
        ears.alarmed.clear();
        node->step(Received{kThere, Ended{tid, Outcome::committed, {}, kHere}}, ears);
        EXPECT_EQ(ears.alarmed, kToldOtherwise);
    }
}

// The coordinator could not know, and is asked again: so it is waited for.
TEST_F(VoterTest, AnOperatorsDecisionIsAskedForAnew) {
    call(1, Vote::recoverable);
    machine.step(Received{kThere, Unanswered{tid, Answer::ask_operator}}, ears);
    EXPECT_TRUE(machine.transactions().at(tid).awaited({}).empty());
    machine.step(Resolve{tid, Outcome::aborted}, ears);
    EXPECT_EQ(machine.transactions().at(tid).awaited({}), std::vector{kThere.node});
}

TEST_F(VoterTest, AnOperatorCanOnlyAbortBeforeTheVote) {
    const CallTag tag{tid, kThere, kHere, 1, kThere};
    machine.step(CallArrived{tag, kTable}, ears);
    machine.step(HandlerLeft{tag, kTable}, ears);
    EXPECT_EQ(refuses(Resolve{tid, Outcome::committed}), Refusal::ending);
    EXPECT_EQ(refuses(Resolve{{kThere, 9}, Outcome::aborted}), Refusal::unknown);
    machine.step(Resolve{tid, Outcome::aborted}, ears);
    EXPECT_EQ(ears.told, std::vector{Ending::aborted});
    EXPECT_TRUE(ears.records.empty());

    // The coordinator gets its answer both while the service undoes its work and afterwards.
    for (int round = 0; round < 2; ++round) {
        ears.sent.clear();
        machine.step(Received{kThere, Prepare{tid, kThere}}, ears);
        ASSERT_EQ(ears.sent.size(), 1u);
        EXPECT_EQ(std::get<Voted>(ears.sent[0].second).reports.at(0).vote, Vote::abort);
        machine.step(EndDone{tid, kTable}, ears);
    }
    EXPECT_TRUE(machine.transactions().empty());
}

// A register may have committed what an earlier life was asked to commit, and the owner's request
// comes again. This node may hold its own prepared part, or nothing.
TEST_F(MachineTest, ARepeatedRequestToCommitAbortsNothingInARegister) {
    constexpr NodeLife before{{2}, 1}, after{{2}, 2};
    const Tid tid{kElsewhere, 1};
    const Report vote{.node = before, .serial = 1, .vote = Vote::recoverable};
    for (const bool is_prepared : {false, true}) {
        Machine node{Options{.self = after, .decision_register = {99}}};
        ears = {};
        if (is_prepared) node.step(Recovered{Prepared{tid, before, vote, {kTable}}, Lsn{64}}, ears);
        node.step(Received{kElsewhere, Commit{tid, before, {{.node = kThere}}}}, ears);
        EXPECT_TRUE(ears.told.empty());
        ASSERT_EQ(ears.sent.size(), 1u);
        EXPECT_EQ(std::get<Unanswered>(ears.sent.back().second).answer, Answer::ask_register);
    }
}

TEST_F(MachineTest, WhoWasRestoredDoesNotSayThatACommitHasAborted) {
    Machine node{Options{.self = {kHere.node, 102}, .restored = 101}};
    node.step(Received{kThere, Commit{{kThere, 1}, kHere, {{.node = kElsewhere}}}}, ears);
    ASSERT_EQ(ears.sent.size(), 1u);
    EXPECT_EQ(std::get<Unanswered>(ears.sent.back().second).answer, Answer::ask_operator);
}

// Its service calls a server in order to vote, the first that can coordinate.
TEST_F(ClientTest, AsksWhomItsServiceHasNamedMeanwhile) {
    Machine node{Options{.self = kClient, .can_coordinate = false}};
    node.step(Begin{}, ears);
    node.step(Enter{ears.tid, kTable}, ears);
    node.step(Leave{ears.tid, kTable}, ears);
    node.step(RequestCommit{ears.tid}, ears);
    node.step(MakeCall{ears.tid, kThere}, ears);
    node.step(CallReturned{ears.tid, kThere, 1, ReplyTag{}}, ears);
    node.step(VoteGiven{ears.tid, kTable, ears.question, Vote::volatile_state}, ears);
    ASSERT_EQ(ears.sent.size(), 1u);
    EXPECT_TRUE(std::holds_alternative<Commit>(ears.sent.front().second));
    EXPECT_EQ(ears.sent.front().first, kThere.node);
}

// --- what binds, and what does not --------------------------------------------------------------

TEST_F(ClientTest, CannotAbortWhenItHasAskedToCommit) {
    client.step(RequestCommit{ears.tid}, ears);
    ears.refusal.reset();
    client.step(RequestAbort{ears.tid, true}, ears);
    EXPECT_EQ(ears.refusal, Refusal::ending);
    EXPECT_EQ(ears.outcome, std::nullopt);
}

// Nobody was asked to commit as long as it has not voted itself. Else it would ask a coordinator
// that may not have heard of the transaction yet.
TEST_F(ClientTest, AbortsByItselfWhileItVotes) {
    client.step(Enter{ears.tid, kTable}, ears);
    client.step(Leave{ears.tid, kTable}, ears);
    client.step(RequestCommit{ears.tid}, ears);
    client.step(DeadlinePassed{ears.tid}, ears);
    EXPECT_EQ(ears.outcome, Outcome::aborted);
    for (const auto& [to, message] : ears.sent)
        EXPECT_FALSE(std::holds_alternative<Inquiry>(message));
}

// Those that it asked know of none, and would not believe another one.
TEST_F(MachineTest, WhoHasAskedForVotesNamesNobody) {
    constexpr NodeLife here{{NodeId::kWithoutLog | 1}, 1};
    Machine client{Options{.self = here, .can_coordinate = false}};
    client.step(Begin{}, ears);
    const Tid tid = ears.tid;
    client.step(MakeCall{tid, kElsewhere, false}, ears);
    client.step(CallReturned{tid, kElsewhere, 1, ReplyTag{}}, ears);
    client.step(RequestCommit{tid}, ears);
    ASSERT_FALSE(ears.sent.empty());
    ASSERT_TRUE(std::holds_alternative<Prepare>(ears.sent.back().second));
    client.step(CallArrived{{tid, kElsewhere, here, 1, {}}, kTable}, ears);  // in order to vote
    client.step(MakeCall{tid, kThere, true}, ears);
    EXPECT_FALSE(ears.tag->coordinator);
}

// Its word that all have acknowledged is in the log, and its owner's request comes once more.
TEST_F(MachineTest, WhatAllHaveAcknowledgedIsKnownAfterARestart) {
    const Tid tid{kThere, 1};
    machine.step(Recovered{Decided{tid, Outcome::committed, {{kThere, false}}}, Lsn{64}}, ears);
    machine.step(Recovered{Forgotten{tid}, Lsn{128}}, ears);
    machine.step(Received{kThere, Commit{tid, {kHere.node, 0}, {}}}, ears);
    ASSERT_EQ(ears.sent.size(), 1u);
    EXPECT_EQ(std::get<Unanswered>(ears.sent.back().second).answer, Answer::forgotten);
}

// Who coordinates knows the transaction until it has ended.
TEST_F(MachineTest, NobodyHandsItsCoordinatorWhatHasEnded) {
    ignores(Received{kThere, HandedOver{{kThere, 1}, kHere, kHere, {kThere}}});
}

// T31: else somebody may ask who does not know the transaction yet, and is told "aborted".
TEST_F(MachineTest, ACoordinatorIsNamedWhenItHasAnswered) {
    Machine client{Options{.self = {{NodeId::kWithoutLog | 1}, 1}, .can_coordinate = false}};
    client.step(Begin{}, ears);
    const Tid tid = ears.tid;
    client.step(MakeCall{tid, kThere, true}, ears);
    client.step(MakeCall{tid, kElsewhere, true}, ears);
    client.step(CallReturned{tid, kElsewhere, 1, ReplyTag{}}, ears);
    client.step(MakeCall{tid, kElsewhere, true}, ears);
    EXPECT_FALSE(ears.tag->coordinator);
    client.step(CallReturned{tid, kThere, 1, ReplyTag{}}, ears);
    client.step(MakeCall{tid, kElsewhere, true}, ears);
    EXPECT_EQ(ears.tag->coordinator, kThere);
}

TEST_F(MachineTest, AFormerOwnerDoesNotCommit) {
    const CallTag call{{kElsewhere, 1}, kElsewhere, kHere, 1, kHere};
    machine.step(CallArrived{call, kTable}, ears);
    machine.step(HandlerLeft{call, kTable}, ears);
    machine.step(Received{kElsewhere, HandedOver{call.tid, kHere, kThere, {kElsewhere}}}, ears);
    machine.step(Received{kElsewhere, Commit{call.tid, kHere, {}}}, ears);
    EXPECT_EQ(
        ears.alarmed,
        "commit was requested by a node that is not the owner, or for a different coordinator");
}

TEST_F(VoterTest, NobodyIsCalledWhenItsTimeIsOver) {
    call(1, Vote::recoverable);
    machine.step(DeadlinePassed{tid}, ears);
    EXPECT_EQ(refuses(CallArrived{{tid, kThere, kHere, 2, kThere}, kTable}), Refusal::ending);
}

// What it did before it restarted is covered by that vote, and nothing else is.
TEST_F(VoterTest, NobodyIsCalledForWhatAnEarlierLifeHasVotedOn) {
    call(1, Vote::recoverable);
    const NodeLife next{kHere.node, 2};
    Machine again{Options{.self = next}};
    for (const Record& record : ears.records) again.step(Recovered{record, Lsn{64}}, ears);
    again.step(CallArrived{{tid, kThere, next, 2, kThere}, kTable}, ears);
    EXPECT_EQ(ears.refusal, Refusal::restarted);
}

TEST_F(VoterTest, ACoordinatorThatIsWrittenOffDecidesNothing) {
    call(1, Vote::recoverable);
    machine.step(WriteOff{kThere.node}, ears);
    EXPECT_TRUE(ears.told.empty());
    EXPECT_EQ(machine.transactions().size(), 1u);
}

// Whatever it votes later.
TEST_F(VoterTest, ARecordBindsUntilTheEnd) {
    call(1, Vote::recoverable);
    call(2, Vote::read_only);
    EXPECT_EQ(machine.transactions().size(), 1u);
    machine.step(Received{kThere, Ended{tid, Outcome::committed, {}}}, ears);
    EXPECT_EQ(std::get<Decided>(ears.records.back()).outcome, Outcome::committed);
}

// A register aborts what it has not heard of. So it is not asked while the coordinator says that it
// is about to decide.
TEST_F(RegisterTest, IsAskedWhenTheCoordinatorIsSilent) {
    const Tid tid{kThere, 1};
    const CallTag tag{tid, kThere, kHere, 1, kThere};
    node.step(CallArrived{tag, kTable}, ears);
    node.step(HandlerLeft{tag, kTable, EarlyVote::always}, ears);
    node.step(VoteGiven{tid, kTable, ears.question, Vote::recoverable}, ears);
    for (const bool is_silent : {false, true}) {
        node.step(RetryDue{tid}, ears);
        if (!is_silent) node.step(Received{kThere, Unanswered{tid, Answer::in_progress}}, ears);
    }
    const auto asked = [&](const auto& one) { return one.first == kRegister.node; };
    EXPECT_TRUE(std::ranges::none_of(ears.sent, asked));
    node.step(RetryDue{tid}, ears);
    EXPECT_TRUE(std::ranges::any_of(ears.sent, asked));
}

TEST_F(RegisterTest, IsAskedAfterTheDeadlineWhateverTheCoordinatorSays) {
    const Tid tid{kThere, 1};
    const CallTag tag{tid, kThere, kHere, 1, kThere};
    node.step(CallArrived{tag, kTable}, ears);
    node.step(HandlerLeft{tag, kTable, EarlyVote::always}, ears);
    node.step(VoteGiven{tid, kTable, ears.question, Vote::recoverable}, ears);
    node.step(DeadlinePassed{tid}, ears);
    node.step(Received{kThere, Unanswered{tid, Answer::in_progress}}, ears);
    node.step(RetryDue{tid}, ears);
    EXPECT_EQ(ears.sent.back().first, kRegister.node);
}

// The next life of a coordinator is bound as the others are, and can only say who knows.
TEST_F(RegisterTest, IsNamedByWhoHadItAskedInAnEarlierLife) {
    const Tid tid{kHere, 1};
    Machine next{Options{.self = {kHere.node, 2}, .decision_register = kRegister.node}};
    const Report vote{.node = kHere, .serial = 1, .vote = Vote::recoverable};
    next.step(Recovered{Prepared{tid, kHere, vote, {kTable}}, Lsn{64}}, ears);
    next.step(Received{kThere, Inquiry{tid, kHere, true, kThere}}, ears);
    EXPECT_EQ(std::get<Unanswered>(ears.sent.back().second).answer, Answer::ask_register);
}

// It forgets then, and this node would ask it after a crash.
TEST_F(RegisterTest, HearsThatAllIsPaidWhenTheNoteOfItIsDurable) {
    const Tid tid{kHere, 1};
    Machine next{Options{.self = {kHere.node, 2}, .decision_register = kRegister.node}};
    const Report vote{.node = kHere, .serial = 1, .vote = Vote::recoverable};
    next.step(Recovered{Prepared{tid, kHere, vote, {kTable}}, Lsn{64}}, ears);
    next.step(Received{kRegister, Ended{tid, Outcome::committed, {}}}, ears);
    next.step(EndDone{tid, kTable}, ears);
    EXPECT_TRUE(next.transactions().empty());
    next.step(Received{kRegister, Decide{tid, kHere, {{kThere, true}}}}, ears);
    next.step(Received{kThere, Acknowledged{tid}}, ears);
    ASSERT_TRUE(std::holds_alternative<Acknowledged>(ears.sent.back().second));
    EXPECT_EQ(ears.waits_for, Lsn{64 * ears.records.size()});
}

// The services find after a restart what they were told.
TEST_F(OperatorTest, HearsTheTruthOnce) {
    machine.step(Received{kThere, Ended{tid, Outcome::aborted, {}}}, ears);
    const auto* note = std::get_if<Resolved>(&ears.records.back());
    ASSERT_NE(note, nullptr);
    EXPECT_EQ(note->outcome, Outcome::committed);
    EXPECT_FALSE(note->voter);
    ignores(Received{kThere, Ended{tid, Outcome::aborted, {}}});
}

// While the register is asked it alone decides.
class DecidingTest : public RegisterTest {
  protected:
    void SetUp() override {
        node.step(Begin{}, ears);
        tid = ears.tid;
        for (const NodeLife& voter : {kThere, kElsewhere}) {
            node.step(MakeCall{tid, voter, true}, ears);
            const Report vote = report_of(voter, Vote::recoverable);
            node.step(CallReturned{tid, voter, 1, ReplyTag{.reports = {vote}}}, ears);
        }
        node.step(RequestCommit{tid}, ears);
        ASSERT_TRUE(std::holds_alternative<Decide>(ears.sent.back().second));
    }
    Tid tid;
};

TEST_F(DecidingTest, NothingElseAborts) {
    node.step(Received{kThere, Ended{tid, Outcome::aborted, {}}}, ears);
    node.step(RequestAbort{tid, true}, ears);
    node.step(PeerLost{kThere}, ears);
    ears.refusal.reset();
    node.step(CallArrived{{tid, kThere, kHere, 1, kHere}, kTable}, ears);
    EXPECT_EQ(ears.refusal, Refusal::ending);
    node.step(DeadlinePassed{tid}, ears);
    EXPECT_NE(ears.outcome, Outcome::aborted);
    node.step(Received{kRegister, Ended{tid, Outcome::committed, {}, kHere}}, ears);
    EXPECT_EQ(ears.outcome, Outcome::committed);
}

// Others hear it from this node, so it is on record before they do.
TEST_F(DecidingTest, AnOperatorDecidesForAllWhereTheRegisterIsGone) {
    EXPECT_EQ(node.transactions().at(tid).awaited(kRegister.node), std::vector{kRegister.node});
    const std::string before = node.dump();
    ears.log_full = true;
    for (const Outcome outcome : {Outcome::committed, Outcome::aborted}) {
        node.step(Resolve{tid, outcome}, ears);
        EXPECT_EQ(ears.refusal, Refusal::log_full);
        EXPECT_EQ(node.dump(), before);
    }
    ears.log_full = false;
    for (const Outcome outcome : {Outcome::committed, Outcome::aborted}) {
        Machine one = node;
        ears.sent.clear(), ears.records.clear();
        one.step(Resolve{tid, outcome}, ears);
        EXPECT_EQ(ears.outcome, outcome);
        ASSERT_EQ(ears.sent.size(), 2u);
        EXPECT_EQ(std::get<Ended>(ears.sent.back().second).outcome, outcome);
        EXPECT_EQ(ears.waits_for, Lsn{64});
        Machine next{Options{.self = {kHere.node, 2}, .decision_register = kRegister.node}};
        ASSERT_EQ(ears.records.size(), 1u);
        next.step(Recovered{ears.records.front(), Lsn{64}}, ears);
        EXPECT_EQ(next.transactions().size(), outcome == Outcome::committed ? 1u : 0u);
        // The register was there after all.
        ears.alarmed.clear();
        for (Machine* const life : {&one, &next}) {
            ears.alarmed.clear();
            life->step(Received{kRegister, Decide{tid, kHere, {{kThere, true}}}}, ears);
            EXPECT_EQ(ears.alarmed, outcome == Outcome::committed ? "" : kToldOtherwise);
            life->step(Received{kThere, Inquiry{tid, kHere, true, kThere}}, ears);
            EXPECT_EQ(std::get<Ended>(ears.sent.back().second).outcome, outcome);
        }
    }
}

TEST_F(DecidingTest, TheRegisterKeepsACommitForANodeThatIsWrittenOff) {
    node.step(Received{kRegister, Ended{tid, Outcome::committed, {}, kHere}}, ears);
    ears.sent.clear();
    node.step(WriteOff{kThere.node}, ears);
    node.step(Received{kElsewhere, Acknowledged{tid}}, ears);
    node.step(Received{kRegister, Decide{tid, kHere, {{kThere, true}, {kElsewhere, true}}}}, ears);
    EXPECT_TRUE(ears.sent.empty());
    EXPECT_EQ(node.transactions().size(), 0u);
}

}  // namespace
}  // namespace cinnabar::commit
