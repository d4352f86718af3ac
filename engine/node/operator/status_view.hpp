// Describes the transactions of a node for an operator, and changes none of them. One on the short
// path gets the description that it would have after a promotion.
//
// The caller holds the node's whole mutex.
#pragma once

#include <vector>

#include "cinnabar/status.hpp"
#include "node/participants/participants.hpp"
#include "node/remote/peer_table.hpp"
#include "node/transaction_table.hpp"

namespace cinnabar::node {

class StatusView {
  public:
    StatusView(const TransactionTable& table, const PeerTable& peers,
               const Participants& participants, const NodeLog& log)
        : table_(table), peers_(peers), participants_(participants), log_(log) {}

    // TransactionTable::is_open must hold for the branch.
    TransactionState state_of(const Branch& branch) const;
    TransactionStatus status_of(const Branch& branch) const;

  private:
    bool awaits_commit_force(const Branch& branch) const;
    TransactionState state_in_machine(const commit::Transaction& transaction) const;
    void describe_in_machine(const commit::Transaction& transaction,
                             TransactionStatus& status) const;
    void describe_owned(const Branch& branch, TransactionStatus& status) const;
    void describe_leaf(const Branch& branch, TransactionStatus& status) const;
    void add_busy_on_short_path(const Branch& branch, TransactionStatus& status) const;
    void add_awaited(NodeId node, TransactionStatus& status) const;
    void add_busy(ServiceId id, TransactionStatus& status) const;
    std::vector<NodeId> awaited_by(const commit::Transaction& transaction) const;

    const TransactionTable& table_;
    const PeerTable& peers_;
    const Participants& participants_;
    const NodeLog& log_;
};

}  // namespace cinnabar::node
