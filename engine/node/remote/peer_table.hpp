// The other nodes that this node has a session with.
//
// Owns each peer's standing transaction, which holds the peer's resources until the session ends.
// It is changed under the whole mutex, and may be read under that of any shard.
#pragma once

#include <cstdint>
#include <unordered_map>
#include <vector>

#include "cinnabar/tid.hpp"

namespace cinnabar::node {

class PeerTable {
  public:
    // Records the start of a session.
    void connect(NodeId node);
    // Records the end of a session. Returns the standing transaction, if there is one, which the
    // caller must abort.
    [[nodiscard]] Tid disconnect(NodeId node);

    void set_register_reachable(bool is_reachable) { is_register_reachable_ = is_reachable; }

    // Also answers for kEtcdNode, which does not count as a peer.
    bool is_connected(NodeId node) const;
    uint64_t connected_count() const { return standing_.size(); }

    // Returns an empty Tid if the peer has no standing transaction.
    Tid standing_of(NodeId node) const;
    // The peer must be connected, and must not have a standing transaction yet.
    void set_standing(NodeId node, const Tid& tid);
    std::vector<Tid> standing_transactions() const;

  private:
    // The key is the id of a connected node. Its Tid may be empty.
    std::unordered_map<uint64_t, Tid> standing_;
    bool is_register_reachable_ = false;
};

}  // namespace cinnabar::node
