// The metadata records in which a node describes its own pool and those of its peers. Each names a
// node and holds a list of numbers. They have the form of an operator's reason, because older
// releases refuse unknown kinds.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "node/log/node_log.hpp"

namespace cinnabar::node {

struct PoolRecord {
    Lsn origin;
    NodeId node;
    std::vector<uint64_t> numbers;

    // An older release has written fewer numbers. The others are 0.
    uint64_t number(size_t index) const { return index < numbers.size() ? numbers[index] : 0; }
};

// Returns the records from the oldest to the newest. A crash may have left several for one node.
std::vector<PoolRecord> read_pool_records(const NodeLog& log);

// Appends a record lazily, drops the one at `origin`, and stores the new origin there. Returns
// false and changes nothing if the log is full or has failed.
bool replace_pool_record(NodeLog& log, std::optional<Lsn>& origin, NodeId node,
                         std::span<const uint64_t> numbers);

}  // namespace cinnabar::node
