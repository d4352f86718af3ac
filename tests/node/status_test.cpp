// What operators see of a node, and the names by which they speak of it.
#include "doubtful.hpp"
#include "fixture.hpp"

namespace cinnabar::node_test {
namespace {

class Status : public NodeTest {};
INSTANTIATE_TEST_SUITE_P(Node, Status, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

// T14
TEST_P(Status, InDoubtIsWhoIsBoundAndCutOff) {
    Doubtful node(path_, options());
    const auto now = [&] { return node.manager->operations().transactions().at(0); };
    node.manager->remote().peer_found(Doubtful::kCoordinator);
    node.serve(1, 1, EarlyVote::off, [&](const Tid& tid) { must(node.accounts.add(tid, 1, 1)); });
    EXPECT_EQ(now().state, TransactionState::active);
    const Tid tid = node.vote(1, 1, 2);
    EXPECT_EQ(now().state, TransactionState::prepared);
    EXPECT_FALSE(now().is_orphan);
    node.manager->remote().peer_lost(Doubtful::kCoordinator);
    EXPECT_EQ(now().state, TransactionState::in_doubt);
    EXPECT_TRUE(now().is_orphan);
    EXPECT_TRUE(
        soon([&] { return node.manager->operations().counters().oldest_in_doubt.count() > 0; }));
    EXPECT_EQ(code_of(node.manager->operations().resolve(tid, Outcome::undecided)),
              Errc::invalid_argument);
    must(node.manager->operations().resolve(tid, Outcome::aborted, "ticket 7"));
    EXPECT_EQ(now().state, TransactionState::heuristic);
    const auto killed = as_killed();
    node.manager.reset();
    const Doubtful again(killed, options());
    EXPECT_EQ(again.manager->operations().transactions().at(0).operator_reason, "ticket 7");
}

// The coordinator keeps its session and never answers, as if its log had failed or it hung.
TEST_P(Status, ACoordinatorThatMissesTheDeadlineLeavesANodeInDoubt) {
    Doubtful node(path_, options());
    node::Operations& operations = node.manager->operations();
    node.manager->remote().peer_found(Doubtful::kCoordinator);
    Tid tid{Doubtful::kCoordinator, 0};
    // On a busy machine the deadline may pass before the vote, which aborts the transaction.
    for (milliseconds time(50); operations.counters().transactions.at("in_doubt") == 0; time *= 2) {
        ++tid.sequence;
        const CallTag call{tid, tid.birth, node.manager->life(), 1, tid.birth};
        must(node.manager->remote().admit({call, time}));
        (void)node.accounts.add(tid, 1, 5);
        node.manager->remote().leave(call, EarlyVote::always);
        ASSERT_TRUE(soon([&] {
            const NodeCounters counters = operations.counters();
            return counters.transactions.at("in_doubt") == 1 || operations.transactions().empty();
        }));
    }
    const TransactionStatus status = operations.transactions().at(0);
    EXPECT_EQ(status.state, TransactionState::in_doubt);
    EXPECT_TRUE(status.awaited.at(0).is_reachable);
    EXPECT_GT(operations.counters().oldest_in_doubt.count(), 0);
    must(operations.resolve(tid, Outcome::committed));
    EXPECT_EQ(node.accounts.balance(1), 5);
    EXPECT_EQ(operations.transactions().at(0).state, TransactionState::heuristic);
}

TEST_P(Status, ARestartedNodeIsInDoubtUntilItsCoordinatorAnswers) {
    const Tid tid = Doubtful(path_, options()).vote(1, 5);
    const Doubtful node(path_, options());
    node.manager->remote().peer_found(Doubtful::kCoordinator);
    EXPECT_EQ(node.manager->operations().transactions().at(0).state, TransactionState::in_doubt);
    EXPECT_TRUE(node.manager->operations().resolve(tid, Outcome::aborted));
}

TEST(Names, AreReadAsTheyAreWritten) {
    for (const char* text : {"1.0.1", "~0.4294967295.281474976710655", "140737488355327.1.7"})
        EXPECT_EQ(text_of(parse_tid(text).value()), text);
    for (const char* text :
         {"", "1", "1.1", "1.1.0", "0.1.1", "1.1.1.1", "1..1", "-1.1.1", "1.1.1 ",
          "140737488355328.1.1", "1.4294967296.1", "1.1.281474976710656"})
        EXPECT_FALSE(parse_tid(text)) << text;
}

TEST(Records, NotesAreRefusedOrMeanOneThing) {
    const auto each_change = [](const auto& note, const auto& decode) {
        const std::vector<std::byte> right = encode(note);
        ASSERT_TRUE(decode(right));
        for (size_t at = 0; at < right.size(); ++at) {
            EXPECT_FALSE(decode(Bytes(right).first(at)));
            std::vector<std::byte> bytes = right;
            for (int value = 0; value < 256; ++value) {
                bytes[at] = static_cast<std::byte>(value);
                const auto read = decode(bytes);
                EXPECT_TRUE(!read || encode(*read) == bytes) << at;
            }
        }
    };
    const Tid tid{{{1}, 2}, 3};
    each_change(node::Lasting{tid, BreadcrumbKind::user, "room", "7"}, node::decode_lasting);
    each_change(node::Address{{3}, "host:1"}, node::decode_address);
    each_change(node::Dropped{{64}}, node::decode_dropped);
    each_change(node::GivenReason{tid, "why"}, node::decode_reason);
}

}  // namespace
}  // namespace cinnabar::node_test
