// Metrics in the terms of Prometheus, and its text format. The C library has them too, so this
// needs no prometheus-cpp.
#pragma once

#include "cinnabar/status.hpp"

namespace cinnabar::log {

struct MetricFamily {
    std::string name;
    std::string help;
    std::string label;                        // If it is empty, there is one count.
    std::map<std::string, uint64_t> counts;   // By the label's value.
    std::optional<Durations> histogram = {};  // A family that has one has no counts.

    bool is_counter() const { return name.ends_with("_total"); }  // Otherwise it is a gauge.
};
using MetricFamilies = std::vector<MetricFamily>;

// These put "cinnabar_" before the name.
MetricFamily metric(const char* name, const char* help, uint64_t count);
MetricFamily metric(const char* name, const char* help, const char* label,
                    const std::map<std::string, uint64_t>& counts);
MetricFamily metric(const char* name, const char* help, const Durations& histogram);

std::string as_text(const MetricFamilies& families);

}  // namespace cinnabar::log
