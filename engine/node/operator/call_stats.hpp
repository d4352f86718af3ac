// The times of a node's calls and commits. Each shard has its own, and they need no mutex.
#pragma once

#include "wait/histogram.hpp"

namespace cinnabar::node {

struct CallStats {
    DurationHistogram calls, handlers, commits;
    std::atomic<uint64_t> calls_shed = 0;

    // Adds to `counters`.
    void report(NodeCounters& counters) const {
        calls.report(counters.calls);
        handlers.report(counters.handlers);
        commits.report(counters.commits);
        counters.calls_shed += calls_shed;
    }
};

}  // namespace cinnabar::node
