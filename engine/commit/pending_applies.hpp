// The coordinator's wait for a commit to become visible.
//
// Some participants can be read without locks, such as a snapshot of a store. Locks cannot keep
// such a reader from missing a commit that is still on its way. The owner therefore learns of the
// commit only after each node with such a participant has answered `applied`, or has been lost.
//
// The wait is not logged. It ends with the coordinator's incarnation.
#pragma once

#include "base/json.hpp"
#include "base/small_vector.hpp"
#include "commit/protocol.hpp"
#include "commit/settle.hpp"

namespace cinnabar::commit {

class PendingApplies {
  public:
    using Nodes = SmallVector<NodeId, 2>;

    // Does nothing unless such a participant has written at another node than the owner's.
    void begin(const Reports& reports, const NodeLife& owner, const NodeLife& self);
    // Returns the owner, which may now learn of the commit.
    NodeLife end();

    bool is_active() const { return static_cast<bool>(owner_); }
    bool holds_back(NodeId node) const { return is_active() && node == owner_.node; }
    // These have yet to answer. The coordinator's own node is never among them.
    const Nodes& nodes() const { return nodes_; }
    bool awaits(NodeId node) const;
    // Returns false if the node was not awaited.
    bool remove(NodeId node);
    void remove_all() { nodes_.clear(); }

    void dump(JsonObject& json) const;

  private:
    NodeLife owner_;
    Nodes nodes_;
};

}  // namespace cinnabar::commit
