// What operators see of a node.
#include "cinnabar/status.hpp"

#include <algorithm>
#include <utility>

#include "node/manager.hpp"

namespace cinnabar {

constexpr std::string_view kStateNames[] = {"active",    "committing", "prepared", "in_doubt",
                                            "heuristic", "ended",      "standing"};
static_assert(std::size(kStateNames) == static_cast<size_t>(TransactionState::standing) + 1);

std::string_view name_of(TransactionState state) {
    return kStateNames[static_cast<size_t>(state)];
}

namespace node {

// Other nodes, whose word would move it.
std::vector<NodeId> Manager::awaited_by(const commit::Transaction& transaction) const {
    std::vector<NodeId> nodes = transaction.awaited(decision_register_);
    std::erase_if(nodes, [&](NodeId node) { return node == life_.node || node.value == 0; });
    return nodes;
}

TransactionState Manager::state_of(const commit::Transaction& transaction) const {
    using enum TransactionState;
    if (transaction.is_resolved()) return heuristic;
    if (transaction.outcome() != Outcome::undecided) return ended;
    if (branches_.at(transaction.tid()).is_standing) return standing;
    if (transaction.needs_operator()) return in_doubt;
    const std::vector<NodeId> awaited = awaited_by(transaction);
    if (awaited.empty() || (!transaction.is_prepared() && transaction.coordinator() != life_))
        return transaction.is_committing() ? committing : active;
    return std::ranges::any_of(awaited, [&](NodeId node) { return can_reach(node); }) ? prepared
                                                                                      : in_doubt;
}

TransactionStatus Manager::status_of(const commit::Transaction& transaction) const {
    const Branch& branch = branches_.at(transaction.tid());
    const bool is_open = transaction.outcome() == Outcome::undecided;
    TransactionStatus status{.tid = branch.tid,
                             .state = state_of(transaction),
                             .outcome = transaction.outcome(),
                             .cause = is_open ? transaction.doom() : transaction.cause(),
                             .owner = transaction.owner().node,
                             .coordinator = transaction.coordinator().node,
                             .client = branch.client,
                             .is_orphan = is_open && (transaction.is_orphaned() || !branch.since),
                             .since = branch.since,
                             .operator_reason = branch.operator_reason};
    for (const commit::Report& report : transaction.known()) {
        TransactionStatus::Member member{report.node.node, report.vote};
        for (const commit::Edge& edge : report.heard) member.callers.push_back(edge.node.node);
        for (const commit::Edge& edge : report.made) member.callees.push_back(edge.node.node);
        status.members.push_back(std::move(member));
    }
    std::vector<NodeId> awaited = awaited_by(transaction);
    if (awaited.empty() && is_open) awaited = transaction.asked();
    for (const NodeId node : awaited) status.awaited.push_back({node, can_reach(node)});
    for (const ServiceId id : transaction.busy_services())
        status.busy_services.push_back(service_at(id) ? service_at(id)->name() : "a handler");
    return status;
}

std::vector<TransactionStatus> Manager::transactions() {
    auto breadcrumbs = trail_.list();
    std::vector<TransactionStatus> all;
    std::lock_guard lock(mutex_);
    for (const auto& [tid, transaction] : machine_->transactions()) {
        all.push_back(status_of(transaction));
        if (auto held = breadcrumbs.extract(tid)) all.back().breadcrumbs = std::move(held.mapped());
    }
    for (auto& [tid, held] : breadcrumbs)  // of an earlier life, and still there
        if (!held.front().since)
            all.push_back({.tid = tid,
                           .state = TransactionState::ended,
                           .owner = tid.birth.node,
                           .breadcrumbs = std::move(held)});
    return all;
}

NodeCounters Manager::counters() {
    NodeCounters counters;
    trail_.count(counters);
    for (const std::string_view state : kStateNames) counters.transactions.emplace(state, 0);
    std::lock_guard lock(mutex_);
    const Time now = executor_.now();
    Time oldest = now;
    for (const auto& [tid, transaction] : machine_->transactions()) {
        const TransactionState state = state_of(transaction);
        ++counters.transactions[std::string(name_of(state))];
        if (state == TransactionState::in_doubt)
            oldest = std::min(oldest, branches_.at(tid).since.value_or(opened_));
    }
    counters.oldest_in_doubt = std::chrono::duration_cast<std::chrono::milliseconds>(now - oldest);
    counters.is_draining = is_draining_;
    for (const auto& [node, peer] : peers_) counters.peers += peer.is_here;
    counters.committed = totals_.committed;
    counters.aborted = totals_.aborted;
    counters.forces = totals_.forces;
    counters.alarms = alarms_;
    for (size_t i = 0; i < totals_.sent.size(); ++i)
        counters.messages_sent.emplace(commit::kMessageNames[i], totals_.sent[i]);
    for (size_t i = 0; i < refusals_.size(); ++i)
        counters.refused.emplace(kRefusedNames[i], refusals_[i].count);
    return counters;
}

}  // namespace node
}  // namespace cinnabar
