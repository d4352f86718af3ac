// How a coordinator reaches nodes that it was never told of: at an address that it learns, or
// through the nodes that have called them.
#include "verify/session/stage.hpp"

namespace cinnabar::cluster {
namespace {

class LearntAddresses : public Stage {
  protected:
    void SetUp() override { open({{1, 2}, {2, 3}, {3, 4}}); }
    std::vector<NodeId> logged_at_coordinator() {
        std::vector<NodeId> nodes;
        for (const auto& [lsn, bytes] : member(1).manager().node_log().metadata(node::kAddress))
            nodes.push_back(node::decode_address(bytes).value().node);
        std::ranges::sort(nodes);
        return nodes;
    }
};

TEST_F(LearntAddresses, ANodeVotesEarlyOnlyOnceItHasMetTheCoordinator) {
    for (const auto state : {TransactionState::active, TransactionState::prepared}) {
        const Tid tid = work(down_the_chain());
        EXPECT_EQ(transactions(4).at(0).state, state);
        EXPECT_EQ(commit(tid), Outcome::committed);
    }
    EXPECT_EQ(commits_at(4), 2U);
}

// The voter knows no address, and the coordinator has no record of the transaction.
TEST_F(LearntAddresses, ARestartedCoordinatorDialsTheNodesThatMayBeInDoubt) {
    commit(work(down_the_chain()));
    work(down_the_chain());
    stop({{1}, {4}});
    start(4);
    EXPECT_EQ(transactions(4).at(0).state, TransactionState::in_doubt);
    start(1);
    EXPECT_TRUE(transactions(4).empty());
    EXPECT_EQ(commits_at(4), 1U);
}

TEST_F(LearntAddresses, AForgottenNodeIsNotDialledAnyMore) {
    commit(work(down_the_chain()));
    stop({{4}});
    settle();
    EXPECT_TRUE(member(1).manager().operations().write_off({4}));
    EXPECT_EQ(logged_at_coordinator(), std::vector<NodeId>{{3}});
}

TEST_F(LearntAddresses, AnotherNodeAtAVotersAddressDoesNotReplaceItsRecord) {
    commit(work(down_the_chain()));
    stop({{4}});
    network().redirect({4}, {kClient});
    settle();
    ASSERT_TRUE(has_said(1, "connected to node ~"));
    EXPECT_EQ(std::ranges::count(logged_at_coordinator(), NodeId{4}), 1);
}

TEST_F(LearntAddresses, AVoteOutOfReachAbortsBeforeTheDeadline) {
    const Tid tid = work(down_the_chain());
    stop({{4}});
    EXPECT_EQ(commit(tid), Outcome::aborted);
    EXPECT_TRUE(cluster().counts().paths.contains("aborts: node_lost"));
}

TEST_F(LearntAddresses, AnAddressMeansTheNodeThatAnswersThere) {
    stop({{4}});
    settle();
    network().set_reach({4}, {3}, Reach::configured);
    network().redirect({4}, {kClient});
    start(4);
    EXPECT_TRUE(peers(3).find(NodeId{4}));
    EXPECT_EQ(peers(3).find("4").value().life, member(kClient).life());
}

TEST_F(LearntAddresses, AnAddressThatNeverAnswersIsNamed) {
    network().set_reach({1}, {2}, Reach::silent);
    stop({{2}});
    settle();
    EXPECT_TRUE(has_said(1, "no session with 2: it did not answer"));
}

// As "localhost:7000" is on another machine: the coordinator itself, or some other node.
TEST_F(LearntAddresses, OneThatLeadsElsewhereForTheCoordinatorIsReplacedByARelay) {
    network().redirect({3}, {1});
    network().redirect({4}, {2});
    EXPECT_EQ(commit(work(down_the_chain())), Outcome::committed);
    EXPECT_EQ(commits_at(3) + commits_at(4), 2U);
    EXPECT_EQ(counters(1).refused.at("malformed"), 0U);
}

class RelayedSessions : public Stage {
  protected:
    void open_chain(std::vector<std::pair<uint64_t, uint64_t>> more = {}) {
        more.insert(more.end(), {{1, 2}, {2, 3}, {3, 4}});
        open(more, Reach::open, {.early_vote = EarlyVote::always, .peers_only = true});
    }
};

// T26
TEST_F(RelayedSessions, AVoterWaitsForARestartedRelayAndLearnsTheOutcome) {
    open_chain();
    commit(work(down_the_chain()));
    const Tid tid = work(down_the_chain());
    stop({{4}});
    EXPECT_EQ(commit(tid), Outcome::committed);  // Its vote has come with the reply.
    stop({{1}, {3}});
    start(4);
    start(1);
    EXPECT_TRUE(has_said(1, "no session with via:"));
    EXPECT_EQ(transactions(4).at(0).state, TransactionState::in_doubt);
    start(3);
    EXPECT_TRUE(transactions(1).empty());
    EXPECT_EQ(commits_at(4), 2U);
}

// T39: only the voter has a record of the transaction, and it knows no route.
TEST_F(RelayedSessions, ARestartedCoordinatorTakesTheRouteAgain) {
    open_chain();
    commit(work(down_the_chain()));
    work(down_the_chain());
    stop({{1}, {2}, {3}, {4}});
    start(4);
    EXPECT_EQ(transactions(4).at(0).state, TransactionState::in_doubt);
    for (const uint64_t id : {3, 2, 1}) start(id);
    EXPECT_TRUE(transactions(4).empty());
    EXPECT_EQ(commits_at(4), 1U);
}

TEST_F(RelayedSessions, BothEndsNoticeThatARelayIsLost) {
    open_chain();
    commit(work(down_the_chain()));
    stop({{2}});
    settle();
    EXPECT_EQ(std::pair(counters(1).peers, counters(4).peers), std::pair(0UL, 1UL));
    start(2);
    EXPECT_EQ(std::pair(counters(1).peers, counters(4).peers), std::pair(3UL, 2UL));
    EXPECT_EQ(commit(work(down_the_chain())), Outcome::committed);
}

// T40: the client would not come back, and node 4 would wait for ever.
TEST_F(RelayedSessions, NoNodePreparesBehindAProcessWithoutALog) {
    open_chain({{kClient, 1}, {kClient, 4}});
    EXPECT_EQ(commit(work({{kClient}, 0, {{{1}}, {{4}}}})), Outcome::aborted);
    EXPECT_TRUE(transactions(4).empty());
}

// As with `cinnabar serve`: the reports come by the client, and the coordinator knows no node.
TEST_F(RelayedSessions, ARouteCanBeginAfterTheClient) {
    open({{kClient, 1}, {kClient, 2}, {2, 3}, {3, 4}});
    for (const uint64_t id : {3, 4}) network().set_reach({1}, {id}, Reach::refused);
    EXPECT_EQ(commit(work({{kClient}, 0, {{{1}}, down_the_chain().calls.at(0)}})),
              Outcome::committed);
    EXPECT_EQ(commits_at(4), 1U);
}

// What is left of a client's route may begin at a node that the coordinator cannot reach.
TEST_F(RelayedSessions, AUselessRouteDoesNotReplaceAGoodOne) {
    open_chain({{kClient, 1}});
    const Tid tid = work(down_the_chain());
    peers(1).hear_of({{NodeId{3}, {"3", {{9}}}}, {NodeId{4}, {"4", {}}}},
                     member(kClient).life().node);
    EXPECT_EQ(commit(tid), Outcome::committed);
}

}  // namespace
}  // namespace cinnabar::cluster
