// Interleaved rounds as the iterations of a case of Google Benchmark.
#pragma once

#include <benchmark/benchmark.h>

#include "harness/run.hpp"

namespace cinnabar::bench {

// Each iteration is a round. The cases return rates, and the counter NAME_per_s is each one's
// median. For each case after the first, ratio_to_NAME is the median of the first one's rate over
// its rate, and ratio_to_NAME_q1 and ratio_to_NAME_q3 are the quartiles.
inline Samples run_rounds(benchmark::State& state, Run& run, const std::vector<Case>& cases,
                          bool warms_up = true) {
    Samples samples =
        run.interleave("", cases, {UINT32_MAX, warms_up, [&] { return state.KeepRunning(); }});
    for (const Case& one : cases) {
        state.counters[one.name + "_per_s"] = median(samples.of(one.name));
        if (&one == &cases.front()) continue;
        const Quartiles ratio = samples.ratio(cases.front().name, one.name);
        state.counters["ratio_to_" + one.name] = ratio.median;
        state.counters["ratio_to_" + one.name + "_q1"] = ratio.q1;
        state.counters["ratio_to_" + one.name + "_q3"] = ratio.q3;
    }
    return samples;
}

// Runs a case, and reports what it throws. Returns false if it has failed. After a signal, the
// later cases fail at once.
inline bool run_case(benchmark::State& state, const std::function<void(Run&)>& body) {
    static const StopBySignal also_between_cases;
    Progress silent;
    const Result<void> done = run_benchmark(silent, [&](Run& run) {
        throw_if_stopped();
        body(run);
    });
    if (!done) state.SkipWithError(done.error().message.c_str());
    return done.has_value();
}

}  // namespace cinnabar::bench
