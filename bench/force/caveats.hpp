// What a run skipped, what failed, and whether every engine held what it was given.
#pragma once

#include <string>

#include "force/force_bench.hpp"

namespace cinnabar::bench {

// Returns whole lines. Every form of the report that people read includes them.
std::string caveats(const ForceBenchReport& report);

}  // namespace cinnabar::bench
