// Runs the iterations of a Google Benchmark case as rounds of interleaved slices.
#pragma once

#include <benchmark/benchmark.h>

#include <functional>
#include <span>
#include <string>
#include <vector>

#include "cinnabar/result.hpp"
#include "force/stop.hpp"

namespace cinnabar::store_bench {

struct Contender {
    std::string name;
    std::function<Result<double>()> slice;  // It returns its commits per second.
};

// Runs one slice of each contender to warm up, and then one of each in every iteration, in rotating
// order. It sets the counter NAME_per_s to each contender's median. For each contender after the
// first, ratio_to_NAME is the median over the rounds of the first one's rate divided by its rate,
// and ratio_to_NAME_q1 and ratio_to_NAME_q3 are the quartiles.
Result<void> run_rounds(benchmark::State& state, std::span<const Contender> contenders,
                        const bench::StopBySignal& stop);

}  // namespace cinnabar::store_bench
