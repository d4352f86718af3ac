// On what a result was taken.
#pragma once

#include "force/clock.hpp"
#include "force/force_bench.hpp"

namespace cinnabar::bench {

// Processors that this process may run on.
unsigned cores_allowed();

// All of the environment block that does not depend on the run.
Environment find_environment(const Clock& clock);
// And where its logs were, which were opened with `emulate`.
void note_medium(Environment& e, const MediumPlace& place, Emulate emulate,
                 const MediumInfo& medium);
// What the reports call a medium that is mapped directly, and not emulated.
const char* name_of_real_memory(const Environment& e);

}  // namespace cinnabar::bench
