#include "node/remote/known_pools.hpp"

#include <algorithm>
#include <array>
#include <chrono>
#include <utility>
#include <vector>

#include "base/check.hpp"
#include "base/memory_shortage.hpp"
#include "node/remote/pool_records.hpp"

namespace cinnabar::node {

namespace {

constexpr std::chrono::seconds kPositionSaveDelay{1};

std::array<uint64_t, 5> numbers_of(const KnownPool& pool) {
    return {pool.id, pool.restored, pool.run, pool.durable.value, pool.last_process};
}

// Release 0.6.0 writes the first three numbers, and its run is that of the last process.
KnownPool known_pool_of(const PoolRecord& record) {
    return {.id = record.number(0),
            .restored = static_cast<uint32_t>(record.number(1)),
            .run = record.number(2),
            .durable = {record.number(3)},
            .last_process = std::max(record.number(2), record.number(4))};
}

}  // namespace

void KnownPools::recover() {
    for (const PoolRecord& record : read_pool_records(log_)) {
        if (record.node == self_) continue;
        drop_record(record.node);
        const KnownPool pool = known_pool_of(record);
        pools_[record.node] = pool;
        saved_[record.node] = {pool, record.origin};
    }
}

std::optional<KnownPool> KnownPools::find(NodeId node) const {
    const std::lock_guard lock(mutex_);
    const auto found = pools_.find(node);
    return found == pools_.end() ? std::nullopt : std::optional(found->second);
}

void KnownPools::accept(NodeId node, const KnownPool& pool) {
    CNB_CHECK(node.has_log() && node != self_, {"node", node.value});
    const std::lock_guard lock(mutex_);
    const auto [known, is_new] = pools_.try_emplace(node, pool);
    if (!is_new && known->second.last_process != pool.last_process) known->second = pool;
}

void KnownPools::advance(const NodeLife& peer, Lsn position) {
    std::unique_lock lock(mutex_);
    const auto found = pools_.find(peer.node);
    if (found == pools_.end()) return;
    KnownPool& pool = found->second;
    if (position <= pool.durable || incarnation_of_run(pool.last_process) != peer.incarnation)
        return;
    pool.run = pool.last_process;
    pool.durable = position;
    if (std::exchange(is_save_scheduled_, true) || !log_.has_pool()) return;
    lock.unlock();
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    executor_.run_at(executor_.now() + kPositionSaveDelay, [this] { save_all(); });
}

void KnownPools::save_all() {
    std::vector<NodeId> nodes;
    {
        const std::lock_guard lock(mutex_);
        is_save_scheduled_ = false;
        for (const auto& [node, pool] : pools_) nodes.push_back(node);
    }
    for (const NodeId node : nodes) save(node);
}

// A release before 0.5.0 does not name its pool, so there is nothing to log.
void KnownPools::save(NodeId node) {
    if (!log_.has_pool()) return;
    const std::lock_guard lock(saving_);
    const std::optional<KnownPool> pool = find(node);
    if (!pool || pool->id == 0) return drop_record(node);
    Saved& saved = saved_[node];
    if (saved.pool != *pool && replace_pool_record(log_, saved.record, node, numbers_of(*pool)))
        saved.pool = *pool;
}

void KnownPools::forget(NodeId node) {
    const std::lock_guard saving(saving_);
    drop_record(node);
    const std::lock_guard lock(mutex_);
    pools_.erase(node);
}

void KnownPools::drop_record(NodeId node) {
    const auto saved = saved_.extract(node);
    if (!saved) return;
    if (const std::optional<Lsn> record = saved.mapped().record) log_.drop_metadata(*record);
}

}  // namespace cinnabar::node
