// What operators see of a node.
#include "cinnabar/status.hpp"

#include <algorithm>
#include <utility>

#include "node/operator/operations.hpp"

namespace cinnabar {

constexpr std::string_view kStateNames[] = {"active",    "committing", "prepared", "in_doubt",
                                            "heuristic", "ended",      "standing", "mismatch"};
static_assert(std::size(kStateNames) == static_cast<size_t>(TransactionState::mismatch) + 1);

std::string_view name_of(TransactionState state) {
    return kStateNames[static_cast<size_t>(state)];
}

namespace node {

namespace {

// Describes transactions for an operator. The caller holds the node's whole mutex.
class StatusView {
  public:
    StatusView(const TransactionTable& table, const PeerTable& peers,
               const Participants& participants)
        : table_(table), peers_(peers), participants_(participants) {}

    TransactionState state_of(const commit::Transaction& transaction) const {
        using enum TransactionState;
        if (transaction.is_resolved()) return heuristic;
        if (transaction.is_mismatch()) return mismatch;
        if (transaction.outcome() != Outcome::undecided) return ended;
        if (table_.branch(transaction.tid()).is_standing) return standing;
        if (transaction.needs_operator()) return in_doubt;
        const std::vector<NodeId> awaited = awaited_by(transaction);
        if (awaited.empty() ||
            (!transaction.is_prepared() && transaction.coordinator() != table_.options().self))
            return transaction.parts().roles.is_committing() ? committing : active;
        const auto is_connected = [&](NodeId node) { return peers_.is_connected(node); };
        return std::ranges::any_of(awaited, is_connected) ? prepared : in_doubt;
    }

    TransactionStatus status_of(const commit::Transaction& transaction) const {
        const Branch& branch = table_.branch(transaction.tid());
        const bool is_open = transaction.outcome() == Outcome::undecided;
        TransactionStatus status{
            .tid = branch.tid,
            .state = state_of(transaction),
            .outcome = transaction.outcome(),
            .cause = is_open ? transaction.parts().participant.doom() : transaction.cause(),
            .owner = transaction.owner().node,
            .coordinator = transaction.coordinator().node,
            .client = branch.client,
            .is_orphan = is_open && (transaction.resolution().is_orphaned() || !branch.since),
            .since = branch.since,
            .operator_reason = branch.operator_reason};
        const std::vector<commit::Report> reports = transaction.known();  // Its own is the first.
        status.is_restored = !reports.empty() && table_.options().may_miss(reports.front().node);
        for (const commit::Report& report : reports) {
            TransactionStatus::Member member{report.node.node, report.vote};
            for (const commit::Edge& edge : report.heard) member.callers.push_back(edge.node.node);
            for (const commit::Edge& edge : report.made) member.callees.push_back(edge.node.node);
            status.members.push_back(std::move(member));
        }
        std::vector<NodeId> awaited = awaited_by(transaction);
        if (awaited.empty() && is_open) awaited = transaction.asked();
        for (const NodeId node : awaited)
            status.awaited.push_back({node, peers_.is_connected(node)});
        for (const ServiceId id : transaction.parts().services.busy()) {
            const Service* service = participants_.find(id);
            status.busy_services.push_back(service != nullptr ? service->name() : "a handler");
        }
        return status;
    }

  private:
    // Returns the other nodes from which the transaction expects a message.
    std::vector<NodeId> awaited_by(const commit::Transaction& transaction) const {
        const commit::Options& options = table_.options();
        std::vector<NodeId> nodes = transaction.awaited(options.decision_register);
        std::erase_if(nodes,
                      [&](NodeId node) { return node == options.self.node || node.value == 0; });
        return nodes;
    }

    const TransactionTable& table_;
    const PeerTable& peers_;
    const Participants& participants_;
};

}  // namespace

std::vector<TransactionStatus> Operations::transactions() {
    auto resources = to_.participants.resources().list();
    auto lock_waits = deadlocks_.waits();
    const StatusView view(to_.table, peers_, to_.participants);
    std::vector<TransactionStatus> all;
    std::lock_guard lock(to_.mutex);
    driver_.promotion().promote_all();
    for (const auto& [tid, transaction] : to_.table.machine().transactions()) {
        all.push_back(view.status_of(transaction));
        if (auto held = resources.extract(tid)) all.back().breadcrumbs = std::move(held.mapped());
        if (auto waits = lock_waits.extract(tid)) all.back().lock_waits = std::move(waits.mapped());
    }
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
    for (const CallStats& stats : call_stats_.all()) stats.report(counters);
    counters.certificate_expiry = to_.transport.certificate_expiry();
    for (const std::string_view state : kStateNames) counters.transactions.emplace(state, 0);
    const StatusView view(to_.table, peers_, to_.participants);
    std::lock_guard lock(to_.mutex);
    driver_.promotion().promote_all();
    const Time now = to_.executor.now();
    Time oldest = now;
    for (const auto& [tid, transaction] : to_.table.machine().transactions()) {
        const TransactionState state = view.state_of(transaction);
        ++counters.transactions[std::string(name_of(state))];
        if (state == TransactionState::in_doubt)
            oldest = std::min(oldest, to_.table.branch(tid).since.value_or(opened_));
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
