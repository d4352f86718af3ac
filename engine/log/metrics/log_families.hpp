// The metrics of a log, which a node and a RaftLog extend.
#pragma once

#include "cinnabar/log.hpp"
#include "log/metrics/family.hpp"

namespace cinnabar::log {

// If `log` is null, there is only the version.
MetricFamilies metric_families(const Log* log);

}  // namespace cinnabar::log
