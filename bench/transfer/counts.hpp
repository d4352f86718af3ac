// The Counter of cinnabar_transfer_bench.
#pragma once

#include "transfer/contender.hpp"

namespace cinnabar::transfer_bench {

// Allocations and mutexes are counted from the first call in a process.
Counts count_so_far();

}  // namespace cinnabar::transfer_bench
