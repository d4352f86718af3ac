#include "node/remote/peer_table.hpp"

#include "base/check.hpp"

namespace cinnabar::node {

void PeerTable::connect(NodeId node) {
    standing_.try_emplace(node.value);
}

Tid PeerTable::disconnect(NodeId node) {
    const auto entry = standing_.extract(node.value);
    return entry ? entry.mapped() : Tid{};
}

bool PeerTable::is_connected(NodeId node) const {
    return node == kEtcdNode ? is_register_reachable_ : standing_.contains(node.value);
}

Tid PeerTable::standing_of(NodeId node) const {
    const auto found = standing_.find(node.value);
    return found == standing_.end() ? Tid{} : found->second;
}

void PeerTable::set_standing(NodeId node, const Tid& tid) {
    CNB_CHECK(is_connected(node) && !standing_of(node), {"node", node.value});
    standing_[node.value] = tid;
}

std::vector<Tid> PeerTable::standing_transactions() const {
    std::vector<Tid> tids;
    for (const auto& [node, tid] : standing_)
        if (tid) tids.push_back(tid);
    return tids;
}

}  // namespace cinnabar::node
