// A violation as one page for a browser, without scripts and with everything in it.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "cinnabar/crash.hpp"
#include "crashkit/explain/finding.hpp"
#include "crashkit/sim/trace.hpp"

namespace cinnabar::explain {

// The lines that have a lane, in order: those that the finding keeps, and some that were stored to
// before.
std::vector<uint64_t> lanes_of(const Finding& finding, const sim::Trace& trace);

// Time along x, of the last calls before the crash; at the end of each lane the words that the
// crash kept and lost.
std::string page_of(const crash::Violation& violation, const Finding& finding,
                    const sim::Trace& trace);

}  // namespace cinnabar::explain
