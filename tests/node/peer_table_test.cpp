// Tests the incarnations, sessions and standing transactions of peers.
#include "node/remote/peer_table.hpp"

#include "parts.hpp"

namespace cinnabar::node::parts_test {
namespace {

TEST(PeerTable, RejectsAnEarlierIncarnationAfterTheSessionHasEnded) {
    PeerTable peers;
    must(peers.connect({{2}, 5}));
    EXPECT_TRUE(peers.is_connected({2}));
    EXPECT_EQ(peers.connected_count(), 1u);
    EXPECT_FALSE(peers.disconnect({2}));
    EXPECT_EQ(code_of(peers.connect({{2}, 4})), Errc::invalid_argument);
    EXPECT_FALSE(peers.is_connected({2}));
    EXPECT_EQ(peers.connected_count(), 0u);
    must(peers.connect({{2}, 5}));
}

TEST(PeerTable, KeepsNothingOfAPeerWithoutALog) {
    PeerTable peers;
    const NodeId client{NodeId::kWithoutLog | 7};
    must(peers.connect({client, 5}));
    EXPECT_FALSE(peers.disconnect(client));
    EXPECT_FALSE(peers.disconnect(client));
    must(peers.connect({client, 4}));
}

TEST(PeerTable, AStandingTransactionEndsWithItsSession) {
    PeerTable peers;
    const Tid tid{kSelf, 1};
    must(peers.connect(kPeer));
    must(peers.connect({{3}, 1}));
    peers.set_standing(kPeer.node, tid);
    EXPECT_EQ(peers.standing_of(kPeer.node), tid);
    EXPECT_EQ(peers.standing_transactions(), std::vector{tid});
    EXPECT_EQ(peers.disconnect(kPeer.node), tid);
    EXPECT_FALSE(peers.standing_of(kPeer.node));
}

}  // namespace
}  // namespace cinnabar::node::parts_test
