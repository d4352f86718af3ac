// Measures how many operations several threads complete together in a slice of time.
#pragma once

#include <cstdint>
#include <functional>

namespace cinnabar::bench {

// Each thread calls `operation` with its own index at least once, and until `length_ns` have passed
// or it has made its share of `operations_max` calls. The caller is thread 0. Returns the calls per
// second from the first call's start to the last call's end, or throws what a call has thrown.
double measure_throughput(unsigned threads, uint64_t length_ns,
                          const std::function<void(unsigned)>& operation,
                          uint64_t operations_max = UINT64_MAX);

// Calls `step` with the numbers below `count`, but for two seconds at most, because the medium may
// be slower than the benchmark expects. It throws after a signal (stop.hpp).
void warm_up(uint64_t count, const std::function<void(uint64_t)>& step);

}  // namespace cinnabar::bench
