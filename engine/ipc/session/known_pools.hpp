// The pool with which each other node was last met. Only that pool knows the outcomes and votes of
// their open transactions, so this is kept in the log. One thread at a time may use it.
//
// A copy of the file has the same pool id. A pool that has moved also has the run in which it was
// met, and a clone from before that run does not.
#pragma once

#include <map>
#include <optional>

#include "ipc/core/handshake.hpp"
#include "node/log/node_log.hpp"

namespace cinnabar::ipc {

class KnownPools {
  public:
    explicit KnownPools(node::NodeLog& log);

    // Logs this run of the node durably, and returns its last runs. If the log refuses the record,
    // they lack this one.
    PoolRuns begin_run(const Peer& self);

    // Whether the peer has another pool or a clone, which was not opened as a restore of the known
    // one.
    bool is_unrelated(const Peer& peer) const;
    // The record precedes all that the node logs about the peer afterwards, so it needs no force.
    // If the log refuses it, the next meeting tries again.
    void remember(const Peer& peer);

  private:
    // For this node, the numbers are its runs. For a peer, they are the Fields.
    enum Field : uint8_t { kPool, kRestored, kRun };
    struct Known {
        PoolRuns numbers = {};
        std::optional<Lsn> record = {};
    };

    std::optional<Lsn> append(NodeId node, const PoolRuns& numbers);

    node::NodeLog& log_;
    std::map<NodeId, Known> pools_;
};

}  // namespace cinnabar::ipc
