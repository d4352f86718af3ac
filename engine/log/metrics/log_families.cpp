#include "log/metrics/log_families.hpp"

#include <algorithm>

#include "cinnabar/log_metrics.hpp"
#include "log/log_core.hpp"
#include "log/write/sync_timer.hpp"

namespace cinnabar {

SyncStatus sync_status(const Log& log) {
    const LogCore& core = LogCore::behind(log);
    SyncStatus status{.has_failed = !core.usable()};
    if (status.has_failed || core.is_read_only()) return status;
    const log::SyncTimer& timer = core.writer().sync_timer();
    timer.ended().report(status.ended);
    status.running = timer.running();
    status.has_failed = !core.writer().healthy();
    return status;
}

std::string metrics_text(const Log& log) {
    return log::as_text(log::metric_families(&log));
}

log::MetricFamilies log::metric_families(const Log* log) {
    const MetricFamily version =
        metric("build_info", "The version of cinnabar", "version", {{CINNABAR_VERSION, 1}});
    if (log == nullptr) return {version};
    const SyncStatus syncs = sync_status(*log);
    // A closed log has no mapping from which to read the sizes.
    const bool is_open = LogCore::behind(*log).usable().has_value();
    const uint64_t pool_bytes = is_open ? log->pool_bytes() : 0;
    return {
        version,
        metric("medium_info", "The persistence domain of the pool", "domain",
               {{std::string(name_of(log->medium().domain)), 1}}),
        metric("medium_emulated", "1 if persistent memory is emulated, so that nothing is durable",
               log->medium().emulated ? 1 : 0),
        metric("sync_seconds", "Syncs of the pool that have ended", syncs.ended),
        metric("sync_running_seconds", "Age of the sync that is running",
               static_cast<uint64_t>(syncs.running / std::chrono::seconds(1))),
        metric("log_failed", "1 if the log must be opened again", syncs.has_failed ? 1 : 0),
        metric("pool_bytes", "Size of the pool", pool_bytes),
        metric("pool_max_bytes", "Size up to which the pool grows by itself",
               std::max(pool_bytes, log->max_pool_bytes())),
        metric("log_segments", "Segments in the pool", is_open ? log->segments_total() : 0),
        metric("log_segments_free", "Free segments in the pool", log->segments_free()),
        metric("log_segments_reserved", "Free segments that ordinary records cannot take",
               log->segments_kept_back())};
}

}  // namespace cinnabar
