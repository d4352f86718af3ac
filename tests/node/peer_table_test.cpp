// Tests the sessions and standing transactions of peers.
#include "node/remote/peer_table.hpp"

#include "parts.hpp"

namespace cinnabar::node::parts_test {
namespace {

TEST(PeerTable, APeerIsConnectedUntilItsSessionEnds) {
    PeerTable peers;
    peers.connect({2});
    EXPECT_TRUE(peers.is_connected({2}));
    EXPECT_EQ(peers.connected_count(), 1u);
    EXPECT_FALSE(peers.disconnect({2}));
    EXPECT_FALSE(peers.disconnect({2}));
    EXPECT_FALSE(peers.is_connected({2}));
    EXPECT_EQ(peers.connected_count(), 0u);
}

TEST(PeerTable, AStandingTransactionEndsWithItsSession) {
    PeerTable peers;
    const Tid tid{kSelf, 1};
    peers.connect(kPeer.node);
    peers.connect({3});
    peers.set_standing(kPeer.node, tid);
    EXPECT_EQ(peers.standing_of(kPeer.node), tid);
    EXPECT_EQ(peers.standing_transactions(), std::vector{tid});
    EXPECT_EQ(peers.disconnect(kPeer.node), tid);
    EXPECT_FALSE(peers.standing_of(kPeer.node));
}

}  // namespace
}  // namespace cinnabar::node::parts_test
