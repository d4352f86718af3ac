// Reads and verifies everything of an open pool that has a checksum.
//
// A writer in another process can be met in the middle of a change. So there a finding counts only
// if it is found again, in a segment that was not reused meanwhile.
#pragma once

#include "log/read/readable_stream.hpp"
#include "log/read/segment_summary.hpp"
#include "pool/mirror/compare_copies.hpp"

namespace cinnabar::log {

struct CheckedPool {
    std::vector<ReadableStream*> streams;
    std::function<pool::Space()> space;
    std::function<bool()> has_outside_writer;
    // Calls its argument while this process changes no superblock, register or segment header.
    std::function<void(const std::function<void()>&)> hold_metadata;
};
// Errors: aborted, failed (a stream was closed).
Result<std::vector<Damage>> check_pool(const CheckedPool& pool, const BulkRunner& runner);

std::optional<Damage> damage_in_header(const pool::Space& space, const SegmentHead& head);
Damage damage_of(const pool::Difference& difference);

// Calls `look` a few times, and returns what it finds each time. A writer's change that one look
// meets half done is over by the next, unless the writer is stopped in it.
std::vector<Damage> lasting_findings(const std::function<std::vector<Damage>()>& look);

}  // namespace cinnabar::log
