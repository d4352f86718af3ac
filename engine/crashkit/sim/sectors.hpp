// The fault model of a file on a disk: a crash leaves each sector as a whole, in the state that it
// had after one of the workload's writes.
//
// The explorer, the reducer and replay tokens all choose among the contents of independent lines.
// So each sector is presented to them as one line, its *proxy*, with one atomic store for each
// state of the sector. Image::put expands a proxy's content to the whole sector.
#pragma once

#include <cstdint>
#include <map>
#include <span>
#include <utility>
#include <vector>

#include "crashkit/sim/pending_line.hpp"

namespace cinnabar::sim {

// The contents of a sector's pending lines, by line number.
using SectorState = std::vector<std::pair<uint64_t, Line>>;
// The states of each sector, by the proxy's line number and then by the proxy's content.
using Sectors = std::map<uint64_t, std::map<Line, SectorState>>;

struct SectorView {
    PendingLines proxies;
    Sectors sectors;
};

// A sector's proxy is its first pending line. `sector_bytes` is a multiple of the line size.
// `write_starts` holds the sequence number of the first store of each write, in ascending order.
SectorView by_sectors(const PendingLines& pending, uint64_t sector_bytes,
                      std::span<const uint64_t> write_starts);

}  // namespace cinnabar::sim
