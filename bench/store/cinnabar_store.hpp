// The node of a store that is one of cinnabar's participants.
#pragma once

#include <memory>

#include "cinnabar/node.hpp"
#include "store/store.hpp"

namespace cinnabar::store_bench {

// Returns the size that reference/STORE_RULES.md advises for a pool with this much saved state.
constexpr uint64_t advised_pool_bytes(uint64_t state_bytes) {
    return 3 * state_bytes + (uint64_t{16} << 20);
}

// Opens a node with the default options. A new pool is written once from end to end, because the
// first store to a page costs more than a transaction. That leaves a large value under key_of(0),
// for the caller to replace. It is instantiated for KeyValueStore.
template <class Participant>
Result<std::unique_ptr<Node>> open_node(const Site& site, Participant& participant);

}  // namespace cinnabar::store_bench
