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
    must(node.manager->remote().peer_found(Doubtful::kCoordinator));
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
