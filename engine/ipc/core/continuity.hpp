// Whether a process may use a node id that this node has met before.
//
// It may if its log continues from the last position that this node has heard of, or if its pool
// has been opened as restored since then. Any other process lacks votes or outcomes that it has
// promised to keep: it would acknowledge commits that it does not have, and report others as
// aborted.
//
// A position is a run and a durable LSN in it. The LSN alone would not do, because a pool that was
// rolled back reaches it again with other records. So a Hello lists where the earlier runs ended.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "ipc/core/handshake.hpp"
#include "node/transport_types.hpp"

namespace cinnabar::ipc {

enum class Discontinuity : uint8_t { rolled_back, other_pool };

// The id of the run that the process is.
uint64_t run_of(const Peer& peer);

// What a node knows of the pool when it has just accepted the process.
node::KnownPool pool_of(const Peer& peer);

// Returns nothing if the process may use the id.
std::optional<Discontinuity> find_discontinuity(const node::KnownPool& known, const Peer& peer);

// Both nodes report this text. It says what an operator can do.
std::string explain(Discontinuity what, NodeId refusing, NodeId refused);

}  // namespace cinnabar::ipc
