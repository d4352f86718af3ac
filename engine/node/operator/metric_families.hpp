// The metrics of a node.
#pragma once

#include "cinnabar/node.hpp"
#include "log/metrics/family.hpp"

namespace cinnabar::node {

// They include those of `log`, which is null if the node has none.
log::MetricFamilies metric_families(const NodeCounters& now, const Log* log);
// The same in Prometheus's text format.
std::string metrics_as_text(Node& node);

}  // namespace cinnabar::node
