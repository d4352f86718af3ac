// Which processes a node accepts under an id that it knows. The pools are real, and each stop is a
// power failure. That no honest node is refused is also checked by every random run, in which a
// refusal is an unexpected alarm.
#include <random>

#include "ipc/core/mutant.hpp"
#include "verify/session/stage.hpp"

namespace cinnabar::cluster {
namespace {

// Node 1 coordinates, and node 2 takes part. The parameter is the one whose pool changes.
class Continuity : public Stage, public testing::WithParamInterface<uint64_t> {
  protected:
    void SetUp() override {
        open({{1, 2}, {kClient, 1}, {kClient, 2}}, Reach::open);
        transfer();
    }
    void TearDown() override {
        ipc::switched_on = ipc::Mutant::none;
        Stage::TearDown();
    }

    static uint64_t subject() { return GetParam(); }
    static uint64_t witness() { return 3 - GetParam(); }

    void transfer() { EXPECT_EQ(commit(work({{1}, 1, {{{2}}}})), Outcome::committed); }
    void restart(uint64_t id) {
        stop({{id}});
        start(id);
    }
    Disk::Copy snapshot() { return disk(subject()).copy(random_); }
    void roll_back(const Disk::Copy& copy) {
        cluster().take("a second node has an id");  // This permits the alarms.
        stop({{subject()}});
        disk(subject()).restore(copy);
        start(subject());
    }
    bool is_accepted() { return peers(witness()).find(NodeId{subject()}).has_value(); }
    // Returns whether both nodes say that the pool is refused, and have no session.
    bool is_refused() {
        const std::string why = "node " + std::to_string(witness()) + " refuses node " +
                                std::to_string(subject()) + ", whose pool was rolled back";
        return !is_accepted() && !peers(subject()).find(NodeId{witness()}) &&
               counters(witness()).alarms == 1 && counters(subject()).alarms != 0 &&
               has_said(witness(), why);
    }

  private:
    std::mt19937_64 random_{1};  // NOLINT(cert-msc32-c,cert-msc51-cpp): the run is repeatable.
};
INSTANTIATE_TEST_SUITE_P(Session, Continuity, testing::Values(1, 2),
                         [](const testing::TestParamInfo<uint64_t>& node) {
                             return node.param == 1 ? "Coordinator" : "Participant";
                         });

TEST_P(Continuity, APoolThatLacksOneCommitIsRefused) {
    const Disk::Copy copy = snapshot();
    transfer();
    for (const ipc::Mutant mutant : {ipc::Mutant::none, ipc::Mutant::shorter_run_accepted}) {
        ipc::switched_on = mutant;
        roll_back(copy);
        EXPECT_EQ(is_refused(), mutant == ipc::Mutant::none);
    }
}

TEST_P(Continuity, APoolThatLacksARunIsRefused) {
    const Disk::Copy copy = snapshot();
    restart(subject());
    transfer();
    for (const ipc::Mutant mutant : {ipc::Mutant::none, ipc::Mutant::missing_run_accepted}) {
        ipc::switched_on = mutant;
        roll_back(copy);
        EXPECT_EQ(is_refused(), mutant == ipc::Mutant::none);
    }
}

// The second transfer makes durable what the witness has learnt in the first.
TEST_P(Continuity, TheRefusalOutlastsAPowerFailureOfTheWitness) {
    const Disk::Copy copy = snapshot();
    transfer();
    transfer();
    stop({{witness()}});
    roll_back(copy);
    start(witness());
    EXPECT_TRUE(is_refused());
}

TEST_P(Continuity, NeitherRestartsNorLocalCommitsEndTheRefusal) {
    const Disk::Copy copy = snapshot();
    transfer();
    transfer();
    stop({{witness()}, {kClient}});
    roll_back(copy);
    for (size_t run = 0; run <= node::PoolRuns().size(); ++run) {
        EXPECT_EQ(commit(work({{subject()}, 3})), Outcome::committed);
        restart(subject());
    }
    start(witness());
    EXPECT_FALSE(is_accepted());
}

TEST_P(Continuity, ANodeWithoutALogRefusesThePoolWhileItRuns) {
    const Disk::Copy copy = snapshot();
    EXPECT_EQ(commit(work({{kClient}, 0, {{{1}}, {{2}}}})), Outcome::committed);
    roll_back(copy);
    EXPECT_FALSE(peers(kClient).find(NodeId{subject()}));
}

TEST_P(Continuity, APoolThatIsOpenedAsRestoredIsAccepted) {
    member(subject()).copy_pool();
    transfer();
    cluster().take("a pool is restored");
    cluster().take("a second node has an id");
    ipc::switched_on = ipc::Mutant::restored_pool_refused;
    ASSERT_TRUE(member(subject()).restore_pool());
    restart(subject());
    EXPECT_FALSE(is_accepted());
    ipc::switched_on = ipc::Mutant::none;
    settle();
    EXPECT_TRUE(is_accepted());
    restart(witness());
    restart(subject());
    transfer();
}

TEST_P(Continuity, APoolIsAcceptedOnceTheNodeIsForgotten) {
    const Disk::Copy copy = snapshot();
    transfer();
    roll_back(copy);
    ASSERT_TRUE(member(witness()).manager().operations().write_off({subject()}));
    restart(witness());
    EXPECT_TRUE(is_accepted());
    transfer();
}

TEST_P(Continuity, TheLatestPoolIsAcceptedAfterACopyWasRefused) {
    const Disk::Copy copy = snapshot();
    transfer();
    const Disk::Copy latest = snapshot();
    roll_back(copy);
    roll_back(latest);
    transfer();
}

// The client works with each of the runs, so the list drops the one that the witness knows.
TEST_P(Continuity, ANodeMayRestartOftenWhileItsPeerIsDown) {
    transfer();
    stop({{witness()}});
    for (size_t run = 0; run <= node::PoolRuns().size(); ++run) {
        restart(subject());
        EXPECT_EQ(commit(work({{kClient}, 0, {{{subject()}}}})), Outcome::committed);
    }
    cluster().take("a second node has an id");
    ipc::switched_on = ipc::Mutant::old_run_refused;
    start(witness());
    EXPECT_FALSE(is_accepted());
    ipc::switched_on = ipc::Mutant::none;
    settle();
    transfer();
}

class RolledBack : public Stage {
  protected:
    void SetUp() override {
        open({{1, 2}, {2, 3}, {3, 4}}, Reach::refused);
        cluster().take("a second node has an id");
        EXPECT_EQ(commit(work(down_the_chain())), Outcome::committed);
    }
    std::mt19937_64 random_{1};  // NOLINT(cert-msc32-c,cert-msc51-cpp): the run is repeatable.
};

// Node 1 reaches node 4 only through the others, and these have forgotten it.
TEST_F(RolledBack, ARelayedSessionIsRefusedToo) {
    const Disk::Copy copy = disk(4).copy(random_);
    EXPECT_EQ(commit(work(down_the_chain())), Outcome::committed);
    stop({{4}});
    settle();
    ASSERT_TRUE(member(3).manager().operations().write_off({4}));
    disk(4).restore(copy);
    start(4);
    EXPECT_TRUE(peers(3).find(NodeId{4}));
    EXPECT_FALSE(peers(1).find(NodeId{4}));
    EXPECT_EQ(counters(1).alarms, 1U);
    EXPECT_EQ(counters(4).alarms, 1U);
}

// The copy would presume that the transaction has aborted.
TEST_F(RolledBack, ACoordinatorIsNotForgottenWhileATransactionIsInDoubt) {
    const Disk::Copy copy = disk(1).copy(random_);
    EXPECT_EQ(commit(work({{1}, 1, {{{2}}}})), Outcome::committed);
    const Tid tid = work({{1}, 1, {{{2}}}});
    stop({{1}});
    disk(1).restore(copy);
    start(1);
    cluster().take("writes off a node");
    node::Operations& operations = member(2).manager().operations();
    ASSERT_EQ(transactions(2).at(0).state, TransactionState::in_doubt);
    ASSERT_TRUE(operations.write_off({1}));
    EXPECT_TRUE(has_said(2, "another pool is still refused as node 1"));
    settle();
    EXPECT_FALSE(peers(2).find(NodeId{1}));

    (void)operations.resolve(tid, Outcome::aborted);
    ASSERT_TRUE(operations.write_off({1}));
    settle();
    EXPECT_TRUE(peers(2).find(NodeId{1}));
}

}  // namespace
}  // namespace cinnabar::cluster
