// Decides how the next point continues a stream of the last one. Errors are thrown.
//
// A pool that was rolled back to a snapshot, or cloned, has the id of the original and may have
// other records at the same LSNs. A truncation changes stored frames too. So stored pieces are
// compared with the pool by their hashes, unless the same writer has only appended since.
#pragma once

#include "backup/live_pool.hpp"
#include "backup/point.hpp"

namespace cinnabar::backup {

struct Continuation {
    enum class Kind : uint8_t {
        same_history,
        overtaken,  // Released records are lost, or nothing proves that they are not.
        other_history,
    };
    Kind kind = Kind::same_history;
    uint64_t from = 0;  // The stored pieces below this LSN stay, and the rest is to be copied.
};

// `stored` are the stream's pieces in the last point, and may be empty.
Continuation find_continuation(const LivePool& pool, const PoolState& now,
                               const StreamEntry& stream, const Pieces& stored, bool must_compare,
                               const BulkRunner& runner);

}  // namespace cinnabar::backup
