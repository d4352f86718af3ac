// When a node stops expecting an answer for a transaction. Operators' views, their decisions and
// the search for deadlocks all use this rule.
//
// A coordinator decides by the transaction's deadline. If no outcome has arrived by then, its
// session proves nothing: its log may have failed, or it may hang. The deadline is not logged, so
// it counts as passed after a restart.
#pragma once

#include "commit/transaction.hpp"
#include "node/branch.hpp"
#include "node/remote/peer_table.hpp"

namespace cinnabar::node {

// `awaited` is one of Transaction::awaited(). The caller holds the mutex of the branch's shard. The
// deadline promotes a transaction, so the short path needs no such check.
inline bool expects_answer(const PeerTable& peers, const Branch& branch,
                           const commit::Transaction& transaction, NodeId awaited) {
    const bool is_past_deadline = transaction.resolution().has_expired() || !branch.since;
    const bool is_overdue = is_past_deadline && transaction.outcome() == Outcome::undecided &&
                            awaited == transaction.coordinator().node;
    return peers.is_connected(awaited) && !is_overdue;
}

}  // namespace cinnabar::node
