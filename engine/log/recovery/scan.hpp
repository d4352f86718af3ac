// What recovery learns by reading alone: the segments and the end of each stream, and whether
// anything is missing that must be there. recover.hpp acts on the result.
#pragma once

#include "log/read/resolve_stream.hpp"
#include "seam/world.hpp"

namespace cinnabar::log {

struct PoolScan {
    std::vector<SegmentHead> heads;
    std::vector<ResolvedStream> streams;
    std::vector<uint32_t> free;  // The segments that no stream needs.
    std::vector<Damage> damage;
    uint64_t ceiling = 0;  // Of the generations.
};

// Only a mutant keeps a torn run. `known_durable` has LSNs, by stream number, below which the
// caller has the frames itself, so that they need not verify.
PoolScan scan_pool(const pool::Space& space, const ParallelFor& parallel_for,
                   bool keeps_torn_runs = false,
                   const std::map<uint32_t, uint64_t>& known_durable = {});

StreamReport report_of(const ResolvedStream& stream, uint64_t span);
void report_scan(const PoolScan& scan, const pool::Space& space, OpenReport& report);

}  // namespace cinnabar::log
