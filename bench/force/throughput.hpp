// Measures how many operations several threads complete together in a slice of time.
#pragma once

#include <cstdint>
#include <functional>

#include "cinnabar/result.hpp"

namespace cinnabar::bench {

// Starts `threads` threads. Each calls `operation` with its own index at least once, and until
// `length_ns` have passed or it has made its share of `operations_max` calls. Returns the calls per
// second from the first call's start to the last call's end, or the error of a call that failed.
Result<double> measure_throughput(unsigned threads, uint64_t length_ns, uint64_t operations_max,
                                  const std::function<Result<void>(unsigned)>& operation);

}  // namespace cinnabar::bench
