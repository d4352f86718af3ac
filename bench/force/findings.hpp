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

// Returns whole lines on what was skipped, what failed, and whether each engine held its records.
std::string caveats(const ForceBenchReport& report);

}  // namespace cinnabar::bench
