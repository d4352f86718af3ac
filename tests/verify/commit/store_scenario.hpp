// The cluster simulation with a real KeyValueStore at each node, on disks whose syncs can fail.
#pragma once

#include "verify/commit/campaign.hpp"

namespace cinnabar::cluster {

// Runs that crowd local and distributed transactions onto a few keys.
Seeds store_seeds(uint64_t first, uint64_t count);

}  // namespace cinnabar::cluster
