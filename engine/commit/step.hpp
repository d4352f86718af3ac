// The context in which a transaction and its parts handle one event: the node's configuration, the
// node's serial counter, and the sink for effects.
#pragma once

#include <cstdint>
#include <optional>

#include "commit/effects.hpp"
#include "commit/protocol.hpp"

namespace cinnabar::commit {

struct Options {
    NodeLife self;
    // The node has a log and a stable address, and comes back after a crash.
    bool can_coordinate = true;
    // The register that stores this node's commit decisions. If there is none, its log does.
    NodeId decision_register = {};
    uint32_t rounds_max = 3;    // How often a node is asked for its vote in one transaction.
    uint32_t tells_max = 16;    // How often the outcome is resent to a node without a log.
    uint32_t ended_max = 4096;  // How many Tids of ended transactions the node remembers.
    uint32_t restored = 0;      // The last incarnation before the log was restored from a copy.
    bool early_return = false;  // This node's owners do not wait for Applied.

    bool has_register() const { return decision_register.value != 0; }
    // Returns whether `life` is an incarnation of this node whose records the log may lack.
    bool may_miss(const NodeLife& life) const;
    // Says where to ask about a transaction that `coordinator`, an incarnation of this node,
    // coordinated and that this node has no record of. Returns nothing if abort can be presumed.
    std::optional<Answer> who_knows(const NodeLife& coordinator) const;
};

// A Step is valid for one event. No part stores one.
struct Step {
    const Tid& tid;
    const Options& node;
    uint32_t& serial;  // The last number that the node gave to a report or a vote request.
    Effects& out;

    void refuse(Refusal why) const { out.refused(tid, why); }
    void alarm(const char* what) const { out.alarm(tid, what); }
    // Returns a cause of abort that names this node.
    Cause here(Reason reason, ServiceId service = {}) const {
        return {reason, node.self.node, service};
    }
};

}  // namespace cinnabar::commit
