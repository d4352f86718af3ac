// The times of a case's forces: their distribution, that of each turn, and their course.
#pragma once

#include <algorithm>
#include <map>
#include <mutex>
#include <utility>
#include <vector>

#include "harness/histogram.hpp"
#include "harness/statistics.hpp"

namespace cinnabar::bench {

// Any thread may add a time. All times are those of one clock, in ns.
class Latencies {
  public:
    // The course has 200 intervals.
    Latencies(uint64_t start_ns, double seconds)
        : start_ns_(start_ns), interval_ns_(static_cast<uint64_t>(seconds * 1e9 / 200)) {}

    // Unless the run is paced, a force is due when it begins.
    void add(uint64_t due_ns, uint64_t began_ns, uint64_t end_ns) {
        const std::lock_guard lock(mutex_);
        calls_.add(end_ns - began_ns);
        add_wait(due_ns, end_ns);
    }
    // A force that was never begun counts with the time for which it has waited.
    void add_given_up(uint64_t due_ns, uint64_t now_ns) {
        const std::lock_guard lock(mutex_);
        is_behind_ = true;
        add_wait(due_ns, now_ns);
    }

    void end_turn() {
        turn_p50_.push_back(static_cast<double>(turn_.percentile(0.5)));
        turn_p99_.push_back(static_cast<double>(turn_.percentile(0.99)));
        all_.merge(std::exchange(turn_, {}));
        turns_behind_ += std::exchange(is_behind_, false) ? 1 : 0;
    }

    Json to_json() const {
        const auto at = [&](const Histogram& times, double fraction) {
            return std::min(times.percentile(fraction), max_ns_);
        };
        Json course;
        for (const auto& [number, interval] : intervals_)
            course.push_back({{"s", static_cast<double>(number * interval_ns_) / 1e9},
                              {"mean_ns", interval.sum_ns / interval.forces},
                              {"max_ns", interval.max_ns}});
        return {{"forces_timed", all_.samples()},
                {"forces_given_up", all_.samples() - calls_.samples()},
                {"rounds", turn_p50_.size()},
                {"rounds_behind", turns_behind_},
                {"force_ns_p50", at(all_, 0.5)},
                {"force_ns_p90", at(all_, 0.9)},
                {"force_ns_p99", at(all_, 0.99)},
                {"force_ns_p999", at(all_, 0.999)},
                {"force_ns_max", max_ns_},
                {"call_ns_p50", at(calls_, 0.5)},
                {"call_ns_p99", at(calls_, 0.99)},
                {"round_ns_p50", quartiles(turn_p50_)},
                {"round_ns_p99", quartiles(turn_p99_)},
                {"over_time", course}};
    }

  private:
    struct Interval {
        uint64_t forces = 0, sum_ns = 0, max_ns = 0;
    };

    void add_wait(uint64_t due_ns, uint64_t end_ns) {
        const uint64_t ns = end_ns - due_ns;
        turn_.add(ns);
        max_ns_ = std::max(max_ns_, ns);
        Interval& interval = intervals_[(due_ns - start_ns_) / interval_ns_];
        interval = {interval.forces + 1, interval.sum_ns + ns, std::max(interval.max_ns, ns)};
    }

    const uint64_t start_ns_, interval_ns_;
    std::mutex mutex_;
    Histogram all_, turn_, calls_;
    uint64_t max_ns_ = 0, turns_behind_ = 0;
    bool is_behind_ = false;
    std::vector<double> turn_p50_, turn_p99_;
    std::map<uint64_t, Interval> intervals_;
};

}  // namespace cinnabar::bench
