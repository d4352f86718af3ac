// The metrics of a RaftLog.
#pragma once

#include "cinnabar/raft.hpp"
#include "log/metrics/family.hpp"

namespace cinnabar::raft {

// They include those of its log.
log::MetricFamilies metric_families(const RaftLog& raft);

}  // namespace cinnabar::raft
