// The metadata record in which a node's pool remembers its decision register.
#pragma once

#include "node/log/node_log.hpp"
#include "node/log/records.hpp"

namespace cinnabar::ipc {

// Returns zeros if there is no record. Errors: corrupt.
Result<node::Registration> read_registration(node::NodeLog& log);
// Replaces the record durably. Does nothing without a pool. Errors: as NodeLog::add_metadata.
Result<void> write_registration(node::NodeLog& log, const node::Registration& registration);

// Call it for a node that opens without etcd. Its log lacks the commits that it has stored there,
// so it would report them as aborted. Errors: invalid_argument (the pool has used etcd, and is not
// opened as restored); as the two above.
Result<void> leave_register(node::NodeLog& log, bool is_restored);

}  // namespace cinnabar::ipc
