// The report as one HTML page with charts. The page loads nothing from elsewhere.
#pragma once

#include <string>

#include "force/force_bench.hpp"

namespace cinnabar::bench {

// Errors: invalid_argument (this build has no Chart.js).
Result<void> check_html_support();

// Requires that check_html_support() succeeds.
std::string to_html(const ForceBenchReport& report);

}  // namespace cinnabar::bench
