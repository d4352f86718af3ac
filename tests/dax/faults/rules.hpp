// Observes what the directory crash tester assumes of a kernel whose writes fail.
#pragma once

#include "disk.hpp"

namespace cinnabar::faults {

// Prints "rule NAME 1" for each statement that is true here, and "rule NAME 0" for the others.
void observe_rules(Disk& disk);

}  // namespace cinnabar::faults
