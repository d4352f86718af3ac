#include "node/operator/metric_families.hpp"

#include "log/metrics/log_families.hpp"

namespace cinnabar::node {

namespace {

void add_store_families(const NodeCounters& now, log::MetricFamilies& families) {
    if (now.stores.empty()) return;
    NodeCounters::Counts rows, bytes, snapshots, oldest_s;
    for (const auto& [name, store] : now.stores) {
        rows[name] = store.rows;
        bytes[name] = store.bytes;
        snapshots[name] = store.snapshots;
        oldest_s[name] = static_cast<uint64_t>(store.oldest_snapshot / std::chrono::seconds(1));
    }
    using log::metric;
    families.push_back(metric("store_rows", "Rows of a key-value store", "store", rows));
    families.push_back(metric("store_bytes", "Bytes of a store's keys and values", "store", bytes));
    families.push_back(metric("store_snapshots", "Open snapshots of a store", "store", snapshots));
    families.push_back(metric("store_snapshot_oldest_seconds", "Age of a store's oldest snapshot",
                              "store", oldest_s));
}

}  // namespace

log::MetricFamilies metric_families(const NodeCounters& now, const Log* log) {
    using log::metric;
    const auto oldest_s = static_cast<uint64_t>(now.oldest_in_doubt / std::chrono::seconds(1));
    log::MetricFamilies families = {
        metric("transactions", "Transactions in progress, by state", "state", now.transactions),
        metric("in_doubt_oldest_seconds", "Age of the oldest in-doubt transaction", oldest_s),
        metric("outcomes_total", "Transactions completed at this node, by outcome", "outcome",
               {{"committed", now.committed}, {"aborted", now.aborted}}),
        metric("forces_total", "Log forces by the commit protocol", now.forces),
        metric("messages_sent_total", "Protocol messages sent to other nodes, by type", "type",
               now.messages_sent),
        metric("refused_total", "Rejected sessions, calls and messages, by reason", "reason",
               now.refused),
        metric("alarms_total", "Events that need an operator's attention", now.alarms),
        metric("breadcrumbs", "Breadcrumbs (resources held for transactions), by kind", "kind",
               now.breadcrumbs_held),
        metric("breadcrumbs_reclaimed_total",
               "Breadcrumbs (resources held for transactions) reclaimed, by kind", "kind",
               now.breadcrumbs_reclaimed),
        metric("peers", "Nodes with an open session", now.peers),
        metric("draining", "1 if the node is draining and accepts no new transactions",
               now.is_draining ? 1 : 0),
        metric("lock_requests_waiting", "Requests that wait for a lock", now.lock_requests_waiting),
        metric("lock_wait_seconds", "Waits for locks that have ended", now.lock_waits),
        metric("deadlocks_total", "Victims of deadlocks, by rule", "rule", now.deadlocks),
        metric("calls_shed_total", "Calls that failed after an abort or a deadline",
               now.calls_shed),
        metric("call_seconds", "Calls to other nodes, until their result", now.calls),
        metric("handler_seconds", "Calls from other nodes, until their answer", now.handlers),
        metric("commit_seconds", "Commits that this node has requested", now.commits)};
    if (now.certificate_expiry)
        families.push_back(
            metric("certificate_expiry_timestamp_seconds", "When the certificate in use expires",
                   static_cast<uint64_t>(now.certificate_expiry->time_since_epoch().count())));
    add_store_families(now, families);
    for (log::MetricFamily& family : log::metric_families(log))
        families.push_back(std::move(family));
    return families;
}

std::string metrics_as_text(Node& node) {
    return log::as_text(metric_families(node.counters(), node.log()));
}

}  // namespace cinnabar::node
