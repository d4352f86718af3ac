// What operators see of a node.
#include "cinnabar/status.hpp"

#include <algorithm>
#include <utility>

#include "node/operator/operations.hpp"
#include "node/operator/status_view.hpp"

namespace cinnabar {

constexpr std::string_view kStateNames[] = {"active",    "committing", "prepared", "in_doubt",
                                            "heuristic", "ended",      "standing", "mismatch"};
static_assert(std::size(kStateNames) == static_cast<size_t>(TransactionState::mismatch) + 1);

std::string_view name_of(TransactionState state) {
    return kStateNames[static_cast<size_t>(state)];
}

namespace node {

std::vector<TransactionStatus> Operations::transactions() {
    auto resources = to_.participants.resources().list();
    auto lock_waits = deadlocks_.waits();
    const StatusView view(to_.table, peers_, to_.participants, to_.log);
    std::vector<TransactionStatus> all;
    std::lock_guard lock(to_.mutex);
    for (const Branch& branch : to_.table.branches()) {
        if (!to_.table.is_open(branch)) continue;
        const Tid& tid = branch.tid;
        all.push_back(view.status_of(branch));
        if (auto held = resources.extract(tid)) all.back().breadcrumbs = std::move(held.mapped());
        if (auto waits = lock_waits.extract(tid)) all.back().lock_waits = std::move(waits.mapped());
    }
    std::ranges::sort(all, {}, &TransactionStatus::tid);
    // Resources of an earlier incarnation are listed until they are reclaimed.
    for (auto& [tid, held] : resources)
        if (!held.front().since)
            all.push_back({.tid = tid,
                           .state = TransactionState::ended,
                           .owner = tid.birth.node,
                           .breadcrumbs = std::move(held)});
    return all;
}

NodeCounters Operations::counters() {
    NodeCounters counters;
    to_.participants.resources().count(counters);
    deadlocks_.report(counters);
    counters.stores = to_.participants.store_counters();
    for (const CallStats& stats : call_stats_.all()) stats.report(counters);
    counters.certificate_expiry = to_.transport.certificate_expiry();
    for (const std::string_view state : kStateNames) counters.transactions.emplace(state, 0);
    const StatusView view(to_.table, peers_, to_.participants, to_.log);
    std::lock_guard lock(to_.mutex);
    const Time now = to_.executor.now();
    Time oldest = now;
    for (const Branch& branch : to_.table.branches()) {
        if (!to_.table.is_open(branch)) continue;
        const TransactionState state = view.state_of(branch);
        ++counters.transactions[std::string(name_of(state))];
        if (state == TransactionState::in_doubt)
            oldest = std::min(oldest, branch.since.value_or(opened_));
    }
    counters.oldest_in_doubt = std::chrono::duration_cast<std::chrono::milliseconds>(now - oldest);
    counters.peers = peers_.connected_count();
    counters.alarms = to_.reporter.alarms();
    to_.admission.report(counters);
    for (const NodeStats& stats : to_.stats.all()) stats.report(counters);
    return counters;
}

}  // namespace node
}  // namespace cinnabar
