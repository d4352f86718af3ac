// A report as one HTML page with charts. The page loads nothing from elsewhere.
#pragma once

#include <string>
#include <string_view>

#include "cinnabar/result.hpp"
#include "harness/statistics.hpp"

namespace cinnabar::bench {

// Errors: invalid_argument (this build has no Chart.js).
Result<void> check_html_support();

// The page shows the keys title, labels, findings and caveats of `data`, and then runs the script,
// which may use the functions of page.html.in. check_html_support() must succeed.
std::string html_page(const Json& data, std::string_view script);

}  // namespace cinnabar::bench
