// Turns the protocol's refusals and outcomes into the errors of the public API.
#pragma once

#include "cinnabar/node.hpp"
#include "commit/effects.hpp"
#include "node/participants/participants.hpp"
#include "node/transaction_table.hpp"

namespace cinnabar::node {

// Explains why a request was refused. The caller holds the mutex of the transaction's shard.
Error error_of(const Tid& tid, commit::Refusal refusal, const TransactionTable& table);

// Explains why a transaction has not committed. `self` is the node of its owner.
Error error_of(const Tid& tid, const End& end, NodeId self, const Participants& participants);

}  // namespace cinnabar::node
