// Tries the fix of a violation on its recording, so the workload does not run again.
#pragma once

#include <chrono>
#include <string>

#include "crashkit/directory/search/explanation.hpp"

namespace cinnabar::crash::directory {

// Inserts a sync after the blamed call, and searches for the same failure for that long. If it
// remains and another sync may help, that one is added. Where no sync helps, it tries a temporary
// file and a rename. Returns the outcome in words. Throws Error and Stopped.
std::string outcome_of_fix(Context& context, const Recording& recording, Recoveries& recoveries,
                           const Subject& subject, const Explanation& found,
                           std::chrono::milliseconds time);

}  // namespace cinnabar::crash::directory
