// The owner learns of a commit after the nodes with lock-free readers have applied it.
#include "machine_fixture.hpp"

namespace cinnabar::commit {
namespace {

class Applies : public MachineTest {
  protected:
    static Report readable(const NodeLife& node, const NodeLife& caller = kHere) {
        Report report = report_of(node, Vote::recoverable);
        report.heard.front().node = caller;
        report.has_lock_free_readers = true;
        return report;
    }
    void commit_with_two_nodes() {
        machine.step(Begin{}, ears);
        for (const Report& report : {readable(kThere), report_of(kElsewhere, Vote::recoverable)}) {
            machine.step(MakeCall{ears.tid, report.node}, ears);
            machine.step(CallReturned{ears.tid, report.node, 1, ReplyTag{.reports = {report}}},
                         ears);
        }
        machine.step(RequestCommit{ears.tid}, ears);
        EXPECT_EQ(ears.outcome, Outcome::committed);
    }
    // kElsewhere owns the transaction, and has called this node and kThere.
    void commit_for_remote_owner(bool early_return) {
        const CallTag call{remote_, kElsewhere, kHere, 1, kHere};
        machine.step(CallArrived{call, {}, ServiceClass::stateless}, ears);
        machine.step(HandlerLeft{call, {}}, ears);
        Report owner{.node = kElsewhere, .serial = 1, .vote = Vote::read_only};
        const Report there = readable(kThere, kElsewhere);
        owner.made = {{kHere, there.heard.front().calls}, {kThere, there.heard.front().calls}};
        machine.step(Received{kElsewhere, Commit{remote_, kHere, {there, owner}, early_return}},
                     ears);
    }
    std::vector<Ended> outcomes_for(const NodeLife& node) const {
        std::vector<Ended> outcomes;
        for (const auto& [to, message] : ears.sent)
            if (const auto* ended = std::get_if<Ended>(&message); ended && to == node.node)
                outcomes.push_back(*ended);
        return outcomes;
    }
    bool awaits_applies() const { return machine.find(ears.tid)->awaits_applies(); }

    const Tid remote_{kElsewhere, 1};
};

TEST_F(Applies, OnlyANodeWithLockFreeReadersIsAwaited) {
    commit_with_two_nodes();
    EXPECT_TRUE(outcomes_for(kThere).at(0).wants_applied);
    EXPECT_FALSE(outcomes_for(kElsewhere).at(0).wants_applied);
    ignores(Received{kElsewhere, Applied{ears.tid}});
    EXPECT_TRUE(awaits_applies() && !ears.is_visible);
    machine.step(Received{kThere, Applied{ears.tid}}, ears);
    EXPECT_TRUE(!awaits_applies() && ears.is_visible);
    ignores(Received{kThere, Applied{ears.tid}});
}

TEST_F(Applies, AnAcknowledgementOrTheLossOfTheNodeEndsTheWait) {
    const Tid tid{kHere, 1};
    for (const Event& event :
         {Event(Received{kThere, Acknowledged{tid}}), Event(PeerLost{kThere}),
          Event(Unreached{tid, kThere.node}), Event(WriteOff{kThere.node}), Event(Forget{tid})}) {
        machine = Machine({.self = kHere});
        ears = {};
        commit_with_two_nodes();
        machine.step(event, ears);
        EXPECT_TRUE(ears.is_visible) << event.index();
        EXPECT_EQ(ears.alarmed, "");
    }
}

TEST_F(Applies, TheFirstRetryAfterTheDeadlineEndsTheWaitWithAnAlarm) {
    commit_with_two_nodes();
    machine.step(RetryDue{ears.tid}, ears);
    machine.step(DeadlinePassed{ears.tid}, ears);
    EXPECT_FALSE(ears.is_visible);
    machine.step(RetryDue{ears.tid}, ears);
    EXPECT_TRUE(ears.is_visible);
    EXPECT_NE(ears.alarmed.find("node 2 has not applied it"), std::string::npos) << ears.alarmed;
}

TEST_F(Applies, AnEarlyReturnAsksForNothing) {
    machine = Machine({.self = kHere, .early_return = true});
    commit_with_two_nodes();
    EXPECT_FALSE(outcomes_for(kThere).at(0).wants_applied || awaits_applies());
    ears = {};
    machine = Machine({.self = kHere});
    commit_for_remote_owner(true);
    EXPECT_FALSE(outcomes_for(kThere).at(0).wants_applied);
    EXPECT_EQ(outcomes_for(kElsewhere).size(), 1U);
}

TEST_F(Applies, NoMessageTellsARemoteOwnerEarlier) {
    commit_for_remote_owner(false);
    machine.step(RetryDue{remote_}, ears);
    machine.step(PeerFound{kElsewhere}, ears);
    machine.step(Received{kElsewhere, Inquiry{remote_, kHere, false, kElsewhere, true}}, ears);
    EXPECT_TRUE(outcomes_for(kElsewhere).empty());
    machine.step(Received{kThere, Applied{remote_}}, ears);
    EXPECT_EQ(outcomes_for(kElsewhere).size(), 1U);
}

TEST_F(Applies, ANodeAnswersAfterItsServicesAndWithoutAForce) {
    const CallTag call{remote_, kElsewhere, kHere, 1, kElsewhere};
    machine.step(CallArrived{call, kTable}, ears);
    machine.step(HandlerLeft{call, kTable, EarlyVote::leaf}, ears);
    machine.step(VoteGiven{remote_, kTable, ears.question, Vote::recoverable, false, true}, ears);
    EXPECT_TRUE(std::get<Prepared>(ears.records.at(0)).report.has_lock_free_readers);
    machine.step(Received{kElsewhere, Ended{remote_, Outcome::committed, {}, kHere, true}}, ears);
    EXPECT_TRUE(ears.sent.empty());
    machine.step(EndDone{remote_, kTable}, ears);
    ASSERT_EQ(ears.sent.size(), 2U);
    EXPECT_TRUE(std::holds_alternative<Applied>(ears.sent[0].second));
    EXPECT_EQ(ears.awaited_records.at(0), Lsn{});
    EXPECT_NE(ears.awaited_records.at(1), Lsn{});
}

}  // namespace
}  // namespace cinnabar::commit
