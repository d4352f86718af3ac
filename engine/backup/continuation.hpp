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
    // The first LSN at which the pool is corrupt although the backup has the record.
    std::optional<uint64_t> corrupt_at = {};
};

// `stored` are the stream's pieces in the last point, and may be empty.
Continuation find_continuation(const Folder& folder, const LivePool& pool, const PoolState& now,
                               const StreamEntry& stream, const Pieces& stored, bool must_compare,
                               const BulkRunner& runner);

// Returns an LSN at or before `from`. The pieces between the two are small, and are to be copied
// again together with the new frames. That bounds the size of a manifest, and the files that a slow
// writer's segment keeps from being pruned. `is_always_full` says that each manifest lists all
// pieces, so that it pays to copy more.
uint64_t merge_from(const LivePool& pool, const StreamEntry& stream, const Pieces& stored,
                    uint64_t from, uint64_t span, bool is_always_full);

}  // namespace cinnabar::backup
