// The usual scenarios, with ledgers that are read without locks.
#pragma once

#include "verify/commit/campaign.hpp"

namespace cinnabar::cluster {

inline Seeds visibility_seeds(uint64_t first, uint64_t count) {
    return {.first = first, .count = count, .adapt = [](Scenario& scenario) {
                scenario.services.has_lock_free_readers = true;
            }};
}

}  // namespace cinnabar::cluster
