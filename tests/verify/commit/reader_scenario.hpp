// Scenarios of the cluster simulation in which readers declare that they hold only locks.
#pragma once

#include "verify/commit/campaign.hpp"

namespace cinnabar::cluster {

// Most transactions only read, and all faults of the usual scenarios occur.
Seeds reader_seeds(uint64_t first, uint64_t count);

// Node 2 restarts after a reader has read there, and before it reads at node 1. The reader's
// coordinator has not called node 2 itself. Writers change both nodes meanwhile.
Scenario leaf_restarts_under_a_reader(uint64_t seed);

}  // namespace cinnabar::cluster
