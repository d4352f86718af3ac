#include "node_health.hpp"

#include "cinnabar/log_metrics.hpp"

namespace cinnabar::tool {

namespace {

constexpr std::chrono::seconds kStalledSync{5};

}  // namespace

NodeHealth::Serving::Serving(NodeHealth& health, Node& node) : health_(health) {
    const std::lock_guard lock(health_.mutex_);
    health_.node_ = &node;
}

NodeHealth::Serving::~Serving() {
    const std::lock_guard lock(health_.mutex_);
    health_.node_ = nullptr;
    health_.is_stopping_ = true;
}

std::string NodeHealth::check(Probe probe) {
    const std::lock_guard lock(mutex_);
    const SyncStatus syncs = node_ != nullptr ? sync_status(*node_->log()) : SyncStatus();
    if (syncs.has_failed) return "failed: a sync of the pool has failed; restart the node";
    if (probe == Probe::health) return "";
    if (node_ == nullptr) return is_stopping_ ? "stopping" : "starting";
    if (syncs.running >= kStalledSync)
        return "stalled: a sync of the pool has been running for " +
               std::to_string(syncs.running / std::chrono::seconds(1)) + " s";
    return node_->counters().is_draining ? "draining" : "";
}

}  // namespace cinnabar::tool
