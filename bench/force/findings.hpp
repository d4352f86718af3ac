// The report in sentences, shared by the summary and the HTML page.
#pragma once

#include <string>
#include <vector>

#include "force/force_bench.hpp"

namespace cinnabar::bench {

// Describes the machine, each medium as it really is, and the checksum path. Warns of a noisy run.
std::vector<std::string> medium_labels(const ForceBenchReport& report);

// Says what a force costs on each medium and what group commit gains. Only verified rows are
// quoted.
std::vector<std::string> findings(const ForceBenchReport& report);

// Returns the cell that represents the run: the one closest to 256 B, one thread, a force for every
// record and warm segments.
Cell headline_cell(const ForceBenchReport& report);

// Returns whether the floor's stores reach persistent memory, real or emulated. Otherwise the floor
// makes nothing durable, and ratios to it mean nothing.
bool floor_is_meaningful(const Environment& environment);

}  // namespace cinnabar::bench
