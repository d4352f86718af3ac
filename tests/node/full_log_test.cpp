// Logs that are full: whatever services do then, the checkpoint that helps finds room.
#include <string>
#include <vector>

#include "doubtful.hpp"
#include "fixture.hpp"

namespace cinnabar::node_test {
namespace {

class FullLog : public NodeTest {
  protected:
    // Commits records of the service until there is no room for the smallest.
    static void fill(Node& node, Accounts& accounts) {
        for (const size_t bytes : {15'000, 1'000, 8}) {
            const std::vector<std::byte> much(bytes);
            for (bool is_full = false; !is_full;) {
                Transaction filling = node.begin();
                is_full = !accounts.write_much(filling.tid(), much) || !filling.commit();
            }
        }
    }
    static bool can_commit(Node& node, Accounts& accounts) {
        Transaction next = node.begin();
        return accounts.add(next.tid(), 1, 1) && next.commit();
    }
    static void save_in_vain(Accounts& accounts) {
        for (int i = 0; i < 30; ++i) (void)accounts.write_checkpoint();
    }
};
INSTANTIATE_TEST_SUITE_P(Node, FullLog, kBoth, log_test::medium_name);

// Another service holds the log, from its beginning on.
TEST_P(FullLog, CheckpointsOfOthersLeaveRoomForTheOneThatHelps) {
    const auto node = open_node({&left_, &right_}, make_pool(1));
    Transaction old = node->begin();
    for (int i = 0; i < 400; ++i) must(left_.add(old.tid(), 1, 1));
    fill(*node, right_);
    save_in_vain(left_);
    must(right_.write_checkpoint_of(std::vector<std::byte>(60'000)));
    old.abort();
    must(left_.write_checkpoint());
    EXPECT_TRUE(can_commit(*node, left_));
}

// A transaction that is worked for does, as long as that lasts.
TEST_P(FullLog, CheckpointsDuringWorkLeaveRoomForTheNext) {
    const auto node = open_node({&left_}, make_pool(1));
    Transaction old = node->begin(), works = node->begin();
    {
        const Work work = left_.work(works.tid());
        for (int i = 0; i < 400; ++i) must(left_.add(old.tid(), 1, 1));
        fill(*node, left_);
        save_in_vain(left_);
        EXPECT_EQ(code_of(left_.write_checkpoint()), Errc::full);
    }
    works.abort();
    old.abort();
    must(left_.write_checkpoint_of(std::vector<std::byte>(1'600)));
    EXPECT_TRUE(can_commit(*node, left_));
}

// Each life writes one, and another service holds the log.
TEST_P(FullLog, ManyLivesLeaveRoom) {
    fill(*open_node(), right_);
    for (int life = 0; life < 30; ++life) {
        Accounts left("left"), right("right");
        const auto node = open_node({&left, &right}, path_);
        (void)left.write_checkpoint_of(std::vector<std::byte>(16'000));
    }
    Accounts left("left"), right("right");
    const auto node = open_node({&left, &right}, path_);
    must(right.write_checkpoint_of(std::vector<std::byte>(16'000)));
    EXPECT_TRUE(can_commit(*node, left));
}

// Each makes copies first, as one does that a crash cuts off.
TEST_P(FullLog, CheckpointsThatFailLeaveRoom) {
    auto node = open_node({&left_}, path_);
    Transaction old = node->begin();
    for (int i = 0; i < 200; ++i) must(left_.add(old.tid(), 1, 1));
    fill(*node, left_);
    for (int i = 0; i < 20; ++i)
        EXPECT_EQ(code_of(left_.write_checkpoint_of(std::vector<std::byte>(20'000))), Errc::full);
    must(left_.write_checkpoint());
    must(old.commit());
    Accounts again("left");
    node.reset();
    open_node({&again}, path_);
    EXPECT_EQ(again.balance(1), 200);
}

// Each counts with its own size: half a segment of them goes into what is kept back.
TEST_P(FullLog, NotesAreCarried) {
    NodeOptions with = node_options({&left_});
    with.reclaimers["r"] = [](const std::string&) {};
    const auto node = must(Node::open(path_, with));
    const Transaction old = node->begin();
    for (int i = 0; i < 150; ++i)
        must(Breadcrumbs(*node, old.tid()).lasting("r", std::to_string(i)));
    fill(*node, left_);
    must(left_.write_checkpoint());
    EXPECT_TRUE(can_commit(*node, left_));
}

// Of a node that others have something to do with.
class Owing : public FullLog {
  protected:
    static bool commit(Doubtful& node, size_t bytes) {
        node::Branch& branch = node.manager->begin({});
        const bool is_written =
            node.accounts.write_much(branch.tid, std::vector<std::byte>(bytes)).has_value();
        return must(node.manager->finish(branch, is_written)).outcome == Outcome::committed;
    }
    static void fill(Doubtful& node) {
        for (const size_t bytes : {15'000, 1'000, 8})
            while (commit(node, bytes)) {
            }
    }
    // Two nodes have voted, and are owed the outcome.
    static void commit_with_two(Doubtful& node) {
        node::Branch& branch = node.manager->begin({});
        for (const NodeLife other : {NodeLife{{2}, 1}, NodeLife{{3}, 1}}) {
            const node::Call call = must(node.manager->remote().make_call(branch.tid, other, true));
            commit::Report vote{.node = other, .serial = 1, .vote = Vote::recoverable};
            vote.heard = {{node.manager->life(), {}}};
            vote.heard.front().calls.insert(1);
            node.manager->remote().call_returned(call.tag, ReplyTag{.reports = {vote}});
        }
        EXPECT_EQ(must(node.manager->finish(branch, true)).outcome, Outcome::committed);
    }
};
INSTANTIATE_TEST_SUITE_P(Node, Owing, kBoth, log_test::medium_name);

TEST_P(Owing, APoolOpensWhateverWasDecidedInItsFullLog) {
    Doubtful node(path_, options());
    for (uint64_t i = 1; i <= 3000; ++i) node.vote(i);
    fill(node);
    for (uint64_t i = 1; i <= 3000; ++i)
        must(node.manager->operations().resolve({Doubtful::kCoordinator, i}, Outcome::committed));
    const auto killed = as_killed();
    node.manager.reset();
    Doubtful again(killed, options());
    EXPECT_EQ(again.accounts.balance(1), 3000);
    must(again.manager->operations().write_off({2}));
    must(again.accounts.write_checkpoint());
    EXPECT_TRUE(commit(again, 8));
}

// There was no room to say that it is written off, and another service has kept its record.
TEST_P(Owing, ADebtThatComesBackKeepsNoLog) {
    {
        Doubtful node(path_, options(), {&left_});
        for (int i = 0; i < 40; ++i) commit(node, 15'000);
        must(left_.write_checkpoint());
        node.commit_there();
        fill(node);
        must(node.manager->operations().write_off({2}));
        must(node.accounts.write_checkpoint());
    }
    Accounts left("left");
    Doubtful node(path_, options(), {&left});
    must(left.write_checkpoint());
    fill(node);
    must(left.write_checkpoint());
    must(node.accounts.write_checkpoint());
    EXPECT_TRUE(commit(node, 8));
}

TEST_P(Owing, ANodeWithoutServicesFreesItsFullLog) {
    Deaf deaf;
    const auto manager = must(node::open_manager(path_, node_options({}), {.transport = &deaf}));
    const std::vector<std::byte> much(1000);
    std::vector<Lsn> notes;
    for (const size_t bytes : {1000, 8})
        while (const auto note =
                   manager->node_log().add_metadata(node::kAddress, Bytes(much).first(bytes)))
            notes.push_back(*note);
    std::this_thread::sleep_for(milliseconds(300));  // releases that were due before have run
    for (const Lsn note : notes) manager->node_log().drop_metadata(note);
    EXPECT_TRUE(
        soon([&] { return manager->node_log().add_metadata(node::kAddress, much).has_value(); }));
}

TEST_P(Owing, AReleaseKeepsARecentPrepareRecordInItsPlace) {
    Doubtful node(make_pool(1), options());
    for (int i = 0; i < 20; ++i) EXPECT_TRUE(commit(node, 15'000));
    node.vote(1);
    const Lsn end = node.manager->node_log().appended();
    must(node.manager->node_log().release());
    EXPECT_EQ(node.manager->node_log().appended(), end);
    node::NodePool& pool = node.manager->node_log().pool();
    Reader reader = must(pool.stream().read(pool.low_water_of(pool.manager_id())));
    EXPECT_EQ(must(reader.next()).value_or(Record{}).kind, node::kPrepared);
}

TEST_P(Owing, AnInheritedReservationTakesTheOutcomeInAFullLog) {
    Doubtful node(make_pool(1), options());
    const auto end = [&](const Tid& tid) {
        node.manager->remote().receive(tid.birth, commit::Ended{tid, Outcome::committed, {}});
    };
    const Tid first = node.vote(1);
    end(node.vote(2));
    const Tid heir = node.vote(3);
    fill(node);
    Stream& stream = node.manager->node_log().pool().stream();
    for (const Tid& tid : {heir, first}) {
        while (node.manager->node_log().add_metadata(node::kAddress, log_test::pattern(1, 8)))
            continue;
        const Lsn before = stream.appended();
        end(tid);
        EXPECT_GT(stream.appended(), before);
    }
    EXPECT_TRUE(node.manager->machine().transactions().empty());
}

// Both are gone.
TEST_P(Owing, AnOperatorWritesOffWhoKeepsTheLog) {
    for (const int owed : {50, 1000}) {
        const auto path = make_pool(owed);
        {
            Doubtful node(path, options());
            for (int i = 0; i < 40; ++i) EXPECT_TRUE(commit(node, 15'000));  // over two segments
            must(node.accounts.write_checkpoint());
            for (int i = 0; i < owed; ++i) commit_with_two(node);
            fill(node);
            must(node.accounts.write_checkpoint());
            must(node.manager->operations().write_off({2}));
            must(node.manager->operations().write_off({3}));
            must(node.accounts.write_checkpoint());
            EXPECT_TRUE(commit(node, 8)) << owed;
        }
        Doubtful again(path, options());
        must(again.manager->operations().write_off({3}));
        must(again.manager->operations().write_off({2}));
        must(again.accounts.write_checkpoint());
        EXPECT_TRUE(commit(again, 8)) << owed;
    }
}

// An operator has decided for many transactions, and the log fills with that in its oldest segment.
// Then the coordinator is written off, or is back.
TEST_P(Owing, DecisionsOfOperatorsKeepNoFullLog) {
    for (const bool is_back : {false, true}) {
        Doubtful node(make_pool(is_back), options());
        std::vector<Tid> tids;
        for (uint64_t i = 1; i <= 600; ++i)
            tids.push_back(node.serve(i, 1, EarlyVote::always, [&](const Tid& tid) {
                const Work works = node.accounts.work(tid);
            }));
        for (int i = 0; i < 60; ++i) EXPECT_TRUE(commit(node, 15'000));
        must(node.accounts.write_checkpoint());
        for (const Tid& tid : tids) must(node.manager->operations().resolve(tid, Outcome::aborted));
        fill(node);
        for (int i = 0; i < 5; ++i) (void)node.accounts.write_checkpoint();
        for (const Tid& tid : tids)
            if (is_back)
                node.manager->remote().receive(tid.birth, commit::Ended{tid, Outcome::aborted, {}});
        if (!is_back) must(node.manager->operations().write_off({2}));
        EXPECT_TRUE(node.manager->machine().transactions().empty());
        must(node.accounts.write_checkpoint());
        EXPECT_TRUE(commit(node, 8));
    }
}

}  // namespace
}  // namespace cinnabar::node_test
