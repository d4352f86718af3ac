// Does every call of a transaction have a vote that covers it?
//
// Each node counts the calls that it makes, by number, when it sends them, and those that it hears,
// when their handlers leave. It votes when it stands still: no handler runs, and no call of its own
// is open. It moves again only when it is called, or when it makes a call while voting. So when all
// votes are there, and on every edge the calls made are the calls heard, nothing moves any more:
// the first node to move after its vote would have been called by one that had not voted yet, and
// that one counts the call. One look suffices; nobody is asked twice (the channel-counting form of
// termination detection, Mattern 1987).
#pragma once

#include <span>

#include "commit/protocol.hpp"

namespace cinnabar::commit {

// The latest report of each node, in the order of their ids.
class Reports {
  public:
    // False: a later one was there.
    bool merge(Report report);
    const Report* find(NodeId node) const;
    // Leaves it empty.
    ReportList take();
    bool empty() const { return reports_.empty(); }
    auto begin() const { return reports_.begin(); }
    auto end() const { return reports_.end(); }

  private:
    SmallVector<Report, 2> reports_;
};

struct Settlement {
    using Nodes = SmallVector<NodeLife, kUsualParticipants>;

    Cause abort;  // it cannot commit
    Nodes ask;    // their votes are missing, or speak of other calls than were made

    // It can commit.
    bool settled() const { return !abort && ask.empty(); }
};

// Of all that can be reached by calls from the nodes that have owned the transaction.
Settlement settle(const NodeLife& owner, const Reports& reports,
                  std::span<const NodeLife> former_owners = {});

}  // namespace cinnabar::commit
