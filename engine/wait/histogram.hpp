// Counts durations for a node's metrics. Any thread may call any method.
#pragma once

#include <algorithm>
#include <atomic>
#include <bit>

#include "cinnabar/status.hpp"

namespace cinnabar {

class DurationHistogram {
  public:
    // A sample stands for `weight` events.
    void add(std::chrono::nanoseconds time, uint64_t weight = 1) {
        const auto ns = static_cast<uint64_t>(std::max<int64_t>(time.count(), 1));
        const size_t bucket = std::min<size_t>(std::bit_width((ns - 1) / 1000), Durations::kBounds);
        counts_[bucket].fetch_add(weight, std::memory_order_relaxed);
        sum_ns_.fetch_add(static_cast<double>(ns * weight), std::memory_order_relaxed);
    }

    // Adds its counts to `all`.
    void report(Durations& all) const {
        uint64_t count = 0;
        for (size_t bucket = 0; bucket < Durations::kBounds; ++bucket) {
            count += counts_[bucket];
            all.at_most[bucket] += count;
        }
        all.count += count + counts_.back();
        all.sum += std::chrono::duration<double, std::nano>(sum_ns_.load());
    }

  private:
    std::atomic<double> sum_ns_ = 0;
    std::array<std::atomic<uint64_t>, Durations::kBounds + 1> counts_ = {};
};

}  // namespace cinnabar
