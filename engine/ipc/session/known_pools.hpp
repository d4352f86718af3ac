// The pool with which each other node was last met. Only that pool knows the outcomes and votes of
// their open transactions, so this is kept in the log. One thread at a time may use it.
#pragma once

#include <map>
#include <optional>

#include "ipc/core/handshake.hpp"
#include "node/node_log.hpp"

namespace cinnabar::ipc {

class KnownPools {
  public:
    explicit KnownPools(node::NodeLog& log);

    // Whether the peer has another pool, which was not opened as a restore of the known one.
    bool is_unrelated(const Peer& peer) const;
    // The record precedes all that the node logs about the peer afterwards, so it needs no force.
    // If the log refuses it, the next meeting tries again.
    void remember(const Peer& peer);

  private:
    struct Known {
        uint64_t pool = 0;
        uint32_t restored = 0;
        std::optional<Lsn> record = {};
    };

    node::NodeLog& log_;
    std::map<NodeId, Known> pools_;
};

}  // namespace cinnabar::ipc
