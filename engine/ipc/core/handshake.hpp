// The Hello with which each side of a session introduces itself.
#pragma once

#include <cstdint>
#include <optional>

#include "cinnabar/result.hpp"
#include "cinnabar/tid.hpp"
#include "ipc/peer.pb.h"
#include "node/transport_types.hpp"

namespace cinnabar::ipc {

// A node, as its Hello describes it.
struct Peer {
    NodeLife life;
    bool can_coordinate = false;
    uint64_t session = 0;  // A secret that the side which opens the session draws.
    uint64_t salt = 0;     // It is drawn by each process, and so tells two with one node id apart.
    uint64_t register_id = 0;  // The decision register that it uses, or 0.
    bool knows_hand_over = true;
    bool takes_over = false;
    bool takes_calls = true;
    std::optional<uint32_t> restored = {};  // As NodePool::restored. Older releases omit it.
    uint64_t pool = 0, file = 0;  // As NodePool::short_id and file_id, or 0 if they are unknown.
    node::PoolRuns runs = {};
    bool knows_lock_probes = true;
    bool knows_refusals = true;
    bool was_refused = false;  // The process has received a Refusal from some node.
    friend bool operator==(const Peer&, const Peer&) = default;
};

v1::Packet hello_of(const Peer& self, uint64_t session);
// Errors: invalid_argument (it is no Hello, or none that this release understands).
Result<Peer> read_hello(const v1::Packet& packet);

}  // namespace cinnabar::ipc
