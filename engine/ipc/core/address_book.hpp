// Where other nodes say that a node is, and by which nodes that report has come. It is for one
// thread at a time.
#pragma once

#include <deque>
#include <functional>

#include "ipc/core/route.hpp"
#include "ipc/core/wire.hpp"

namespace cinnabar::ipc {

// This limits what others can make a node remember.
inline constexpr size_t kAddressesMax = 4096;

class AddressBook {
  public:
    explicit AddressBook(NodeId self) : self_(self) {}

    // A known route is replaced only by one whose first node has a session.
    void add(NodeId node, const Whereabouts& where, const std::function<bool(NodeId)>& has_session);
    // Returns null if no report has named the node.
    const Whereabouts* find(NodeId node) const;
    // Returns an empty route if no nodes can relay to it.
    Route route_to(NodeId node) const;

  private:
    Route route_to(NodeId node, const Whereabouts& where) const;

    const NodeId self_;
    Addresses known_;
    std::deque<NodeId> oldest_first_;
};

}  // namespace cinnabar::ipc
