// A node's counters in the terms of Prometheus. The C library has them too, so this needs no
// prometheus-cpp.
#pragma once

#include "cinnabar/node.hpp"

namespace cinnabar::node {

struct MetricFamily {
    std::string name;
    std::string help;
    std::string label;                        // If it is empty, there is one count.
    NodeCounters::Counts counts;              // By the label's value.
    std::optional<Durations> histogram = {};  // A family that has one has no counts.

    bool is_counter() const { return name.ends_with("_total"); }  // Otherwise it is a gauge.
};

// `log` is null if the node has none.
std::vector<MetricFamily> metric_families(const NodeCounters& now, const Log* log);
// The same in Prometheus's text format.
std::string metrics_as_text(Node& node);

}  // namespace cinnabar::node
