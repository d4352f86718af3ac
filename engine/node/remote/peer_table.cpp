#include "node/remote/peer_table.hpp"

#include <string>
#include <utility>

#include "base/check.hpp"

namespace cinnabar::node {

Result<void> PeerTable::connect(const NodeLife& peer) {
    Peer& known = peers_[peer.node.value];
    if (peer.incarnation < known.incarnation)
        return fail(Errc::invalid_argument,
                    "node " + text_of(peer.node) + " has incarnation " +
                        std::to_string(peer.incarnation) + ", but was last seen with incarnation " +
                        std::to_string(known.incarnation) +
                        ": if its pool was restored from a backup, open it as restored; otherwise "
                        "two nodes have the same id");
    known.incarnation = peer.incarnation;
    known.is_connected = true;
    return {};
}

Tid PeerTable::disconnect(NodeId node) {
    const auto found = peers_.find(node.value);
    if (found == peers_.end()) return {};
    found->second.is_connected = false;
    const Tid standing = std::exchange(found->second.standing, {});
    // A node without a log draws a new id at each start, so its entry would never be used again.
    if (!node.has_log()) peers_.erase(found);
    return standing;
}

bool PeerTable::is_connected(NodeId node) const {
    if (node == kEtcdNode) return is_register_reachable_;
    const auto found = peers_.find(node.value);
    return found != peers_.end() && found->second.is_connected;
}

uint64_t PeerTable::connected_count() const {
    uint64_t count = 0;
    for (const auto& [node, peer] : peers_) count += peer.is_connected;
    return count;
}

Tid PeerTable::standing_of(NodeId node) const {
    const auto found = peers_.find(node.value);
    return found == peers_.end() ? Tid{} : found->second.standing;
}

void PeerTable::set_standing(NodeId node, const Tid& tid) {
    CNB_CHECK(is_connected(node) && !standing_of(node), {"node", node.value});
    peers_[node.value].standing = tid;
}

std::vector<Tid> PeerTable::standing_transactions() const {
    std::vector<Tid> tids;
    for (const auto& [node, peer] : peers_)
        if (peer.standing) tids.push_back(peer.standing);
    return tids;
}

}  // namespace cinnabar::node
