#include "raft/metrics.hpp"

#include "cinnabar/log_metrics.hpp"
#include "log/metrics/log_families.hpp"
#include "raft/space.hpp"

namespace cinnabar {

// Entries are refused while about half of the segments are still free, so only the live bytes show
// that the pool fills up.
log::MetricFamilies raft::metric_families(const RaftLog& raft) {
    log::MetricFamilies families = log::metric_families(&raft.log());
    const auto groups = raft.groups();
    if (!groups) return families;
    uint64_t live_bytes = 0;
    for (const RaftGroup& group : *groups) live_bytes += group.live_bytes;
    families.insert(families.end(),
                    {log::metric("raft_groups", "Raft groups in the pool", groups->size()),
                     log::metric("raft_live_bytes", "Entries and values of all groups", live_bytes),
                     log::metric("raft_live_max_bytes", "Live bytes at which entries are refused",
                                 live_bytes_max(raft.log()))});
    return families;
}

std::string metrics_text(const RaftLog& raft) {
    return log::as_text(raft::metric_families(raft));
}

}  // namespace cinnabar
