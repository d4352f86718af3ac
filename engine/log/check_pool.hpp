// Reads and verifies everything of an open pool that has a checksum.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "cinnabar/log.hpp"
#include "format/verdict.hpp"
#include "pool/compare_copies.hpp"
#include "pool/space.hpp"

namespace cinnabar::log {

// A stream's live segments, and how far its frames are published.
struct CheckedStream {
    std::string name;
    std::vector<format::SegmentLife> segments;
    uint64_t end = 0;
    uint64_t known_durable = UINT64_MAX;  // After a crash, a mirror may lack the later frames.
};

// Superblocks, registers and rows.
std::vector<Damage> check_tables(const pool::Space& space);

// The headers of all segments. No segment may be prepared meanwhile.
void check_headers(const pool::Space& space, const std::vector<CheckedStream>& streams,
                   std::vector<Damage>& damage);

// The frames of one segment of the stream. Those that a mirror has intact are left out.
void check_frames(const pool::Space& space, format::SegmentLife life, const CheckedStream& stream,
                  std::vector<Damage>& damage);

// Adds what only one file of a mirrored pool has intact. That replaces the other checks' findings
// about the same bytes. A writer may be at work.
void check_mirror(pool::Space space, const std::vector<CheckedStream>& streams,
                  std::vector<Damage>& damage);

Damage damage_of(const pool::Difference& difference);

// Calls `look` a few times, and returns what it finds each time. A writer's change that one look
// meets half done is over by the next, unless the writer is stopped in it.
std::vector<Damage> lasting_findings(const std::function<std::vector<Damage>()>& look);

}  // namespace cinnabar::log
