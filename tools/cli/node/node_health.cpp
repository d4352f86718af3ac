#include "node_health.hpp"

#include "cinnabar/log_metrics.hpp"

namespace cinnabar::tool {

namespace {

constexpr std::chrono::seconds kStalledSync{5};
// Probes usually time out after a second.
constexpr std::chrono::milliseconds kAnswerWithin{500};

}  // namespace

NodeHealth::Serving::Serving(NodeHealth& health, Node& node) : health_(health) {
    const std::lock_guard lock(health_.mutex_);
    health_.node_ = &node;
}

NodeHealth::Serving::~Serving() {
    std::future<bool> awaited_last;
    const std::lock_guard lock(health_.mutex_);
    awaited_last = std::move(health_.is_draining_);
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
    return state_of_node();
}

// A node that is stuck on its disk holds its locks, so another thread asks it.
std::string NodeHealth::state_of_node() {
    constexpr const char* kSilent = "stalled: the node does not answer";
    if (is_draining_.valid() &&
        is_draining_.wait_for(std::chrono::seconds(0)) != std::future_status::ready)
        return kSilent;
    try {
        is_draining_ =
            std::async(std::launch::async, [node = node_] { return node->counters().is_draining; });
        if (is_draining_.wait_for(kAnswerWithin) != std::future_status::ready) return kSilent;
        return is_draining_.get() ? "draining" : "";
    } catch (const std::exception& error) {
        return std::string("stalled: ") + error.what();
    }
}

}  // namespace cinnabar::tool
