// `cinnabar bench compare`: what has changed between two results of a benchmark, beyond the noise.
#pragma once

#include <string>
#include <vector>

#include "compare/figures.hpp"
#include "harness/run.hpp"

namespace cinnabar::bench {

struct CompareOptions {
    double threshold_percent = 5;        // A smaller change never counts.
    std::vector<std::string> only = {};  // A row's name must contain one of them, if there are any.
    bool is_verbose = false;             // The text also lists what has not changed.
    // The report has a failure if a figure is worse, if a row has failed or is missing in the new
    // results, or if every figure is too noisy or has too few rounds to be judged.
    bool fails_if_worse = false;
};

// Errors: invalid_argument (they are of different benchmarks, or have no figure in common).
Result<Report> compare_results(const Results& before, const Results& after,
                               const CompareOptions& options);

}  // namespace cinnabar::bench
