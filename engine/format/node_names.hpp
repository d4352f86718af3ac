// The names by which the streams of a transaction manager are recognised in a pool's tables.
#pragma once

#include <cstdint>
#include <string_view>

namespace cinnabar::format {

// The stream that holds all records of a node.
inline constexpr std::string_view kNodeStream = "transactions";

// The name of the manager's service is this prefix and the node id, as in "node 1".
inline constexpr std::string_view kManagerRowPrefix = "node ";

// The large checkpoints of a participant are in a stream of their own. The name of that stream, and
// of its only service, is this prefix and the number of the participant's service.
inline constexpr std::string_view kCheckpointStreamPrefix = "checkpoints of service ";

// Whether a stream of a pool that has a manager's service belongs to the node.
inline bool is_node_stream(std::string_view name) {
    return name == kNodeStream || name.starts_with(kCheckpointStreamPrefix);
}

// While a node writes checkpoints, its transactions may fill one in so many segments of the pool.
inline constexpr uint32_t kPoolPartBesideCheckpoint = 32;

}  // namespace cinnabar::format
