#include "node/operator/status_view.hpp"

#include <algorithm>
#include <utility>

#include "node/remote/doubt.hpp"

namespace cinnabar::node {

namespace {

using Stage = ShortState::Stage;

TransactionStatus::Member member_of(const commit::Report& report) {
    TransactionStatus::Member member{report.node.node, report.vote};
    for (const commit::Edge& edge : report.heard) member.callers.push_back(edge.node.node);
    for (const commit::Edge& edge : report.made) member.callees.push_back(edge.node.node);
    return member;
}

// Returns the strongest vote of the node's participants, or `none` while one is missing.
Vote own_vote(const Branch& branch) {
    Vote strongest = Vote::read_only;
    for (const Participation& part : branch.participations) {
        if (!part.votes()) continue;
        if (!part.path.has_answered || part.path.vote == Vote::none) return Vote::none;
        strongest = std::max(strongest, commit::strength_of(part.path.vote));
    }
    return strongest;
}

Outcome outcome_at(Stage stage) {
    if (stage == Stage::aborted) return Outcome::aborted;
    return stage == Stage::committed || stage == Stage::awaits_acks ? Outcome::committed
                                                                    : Outcome::undecided;
}

}  // namespace

// Such a commit can still be lost, and a failed log never forces it. An operator who saw it might
// commit at a participant.
bool StatusView::awaits_commit_force(const Branch& branch) const {
    if (branch.is_short())
        return !branch.is_leaf() && log_.would_wait_for(branch.path.commit_record.value_or(Lsn{}));
    const commit::Transaction& transaction = *table_.find(branch.tid);
    return transaction.outcome() == Outcome::committed && !transaction.is_resolved() &&
           log_.would_wait_for(transaction.resolution().decision().lsn);
}

TransactionState StatusView::state_of(const Branch& branch) const {
    using enum TransactionState;
    if (awaits_commit_force(branch)) return committing;
    if (!branch.is_short()) return state_in_machine(*table_.find(branch.tid));
    const Stage stage = branch.path.stage;
    if (outcome_at(stage) != Outcome::undecided) return ended;
    if (!branch.is_leaf()) return stage == Stage::working ? active : committing;
    if (!branch.leaf().is_prepared) return active;
    return peers_.is_connected(branch.tid.birth.node) ? prepared : in_doubt;
}

TransactionStatus StatusView::status_of(const Branch& branch) const {
    TransactionStatus status{.tid = branch.tid,
                             .state = state_of(branch),
                             .client = branch.client,
                             .since = branch.since,
                             .operator_reason = branch.operator_reason};
    if (branch.is_short()) {
        status.outcome = outcome_at(branch.path.stage);
        status.owner = branch.tid.birth.node;
        branch.is_leaf() ? describe_leaf(branch, status) : describe_owned(branch, status);
        add_busy_on_short_path(branch, status);
    } else {
        describe_in_machine(*table_.find(branch.tid), status);
    }
    if (awaits_commit_force(branch)) {
        status.outcome = Outcome::undecided;
        status.awaited.clear();
        status.busy_services = {"the log"};
    }
    return status;
}

void StatusView::add_awaited(NodeId node, TransactionStatus& status) const {
    status.awaited.push_back({node, peers_.is_connected(node)});
}

void StatusView::add_busy(ServiceId id, TransactionStatus& status) const {
    const Service* service = participants_.find(id);
    status.busy_services.push_back(service != nullptr ? service->name() : "a handler");
}

// --- On the short path --------------------------------------------------------------------------

void StatusView::describe_owned(const Branch& branch, TransactionStatus& status) const {
    const NodeId self = status.owner;
    const Stage stage = branch.path.stage;
    if (table_.options().can_coordinate) status.coordinator = self;
    if (stage == Stage::aborted) status.cause = {Reason::requested, self};
    const bool has_voted = stage != Stage::working && stage != Stage::aborted;
    status.members.push_back({self, stage == Stage::aborted ? Vote::abort
                                    : has_voted             ? own_vote(branch)
                                                            : Vote::none});
    if (!branch.is_root()) return;
    const RootState& root = branch.root();
    root.calls.for_each_callee([&](const NodeLife& leaf) {
        status.members.front().callees.push_back(leaf.node);
        if (stage == Stage::awaits_votes &&
            root.calls.reports().find(leaf.node)->vote == Vote::none)
            add_awaited(leaf.node, status);
    });
    for (const commit::Report& leaf : root.calls.reports())
        status.members.push_back(member_of(leaf));
    if (status.outcome != Outcome::committed) return;
    for (const commit::Debt& leaf : root.pending_acks) add_awaited(leaf.node.node, status);
}

void StatusView::describe_leaf(const Branch& branch, TransactionStatus& status) const {
    const NodeId root = status.coordinator = status.owner;
    const bool is_prepared = branch.leaf().is_prepared;
    status.members.push_back(
        {table_.options().self.node, is_prepared ? own_vote(branch) : Vote::none, {root}});
    if (is_prepared && status.outcome == Outcome::undecided) add_awaited(root, status);
}

// A participant also counts while it waits for its turn to be asked or notified.
void StatusView::add_busy_on_short_path(const Branch& branch, TransactionStatus& status) const {
    const auto is_notified_now = [](const Participation& part, bool delayed) {
        return part.needs_outcome() && !part.path.has_ended &&
               (part.path.role == ServiceClass::delayed) == delayed;
    };
    const bool is_turn_of_delayed = std::ranges::none_of(
        branch.participations, [&](const auto& part) { return is_notified_now(part, false); });
    const bool is_voting = branch.path.stage == Stage::voting;
    if (branch.is_leaf() && branch.leaf().handlers > 0) add_busy({}, status);
    for (const Participation& part : branch.participations)
        if (part.enlistments > 0 || (is_voting && part.votes() && !part.path.has_answered) ||
            (status.outcome != Outcome::undecided && is_notified_now(part, is_turn_of_delayed)))
            add_busy(part.service, status);
}

// --- In the state machine -----------------------------------------------------------------------

TransactionState StatusView::state_in_machine(const commit::Transaction& transaction) const {
    using enum TransactionState;
    if (transaction.is_resolved()) return heuristic;
    if (transaction.is_mismatch()) return mismatch;
    if (transaction.outcome() != Outcome::undecided) return ended;
    const Branch& branch = table_.branch(transaction.tid());
    if (branch.is_standing) return standing;
    if (transaction.needs_operator()) return in_doubt;
    const std::vector<NodeId> awaited = awaited_by(transaction);
    if (awaited.empty() ||
        (!transaction.is_prepared() && transaction.coordinator() != table_.options().self))
        return transaction.parts().roles.is_committing() ? committing : active;
    const auto will_answer = [&](NodeId node) {
        return expects_answer(peers_, branch, transaction, node);
    };
    return std::ranges::any_of(awaited, will_answer) ? prepared : in_doubt;
}

void StatusView::describe_in_machine(const commit::Transaction& transaction,
                                     TransactionStatus& status) const {
    const bool is_open = transaction.outcome() == Outcome::undecided;
    status.outcome = transaction.known_outcome();
    status.cause = is_open ? transaction.parts().participant.doom() : transaction.cause();
    status.owner = transaction.owner().node;
    status.coordinator = transaction.coordinator().node;
    status.is_orphan = is_open && (transaction.resolution().is_orphaned() || !status.since);
    const std::vector<commit::Report> reports = transaction.known();  // Its own is the first.
    status.is_restored = !reports.empty() && table_.options().may_miss(reports.front().node);
    for (const commit::Report& report : reports) status.members.push_back(member_of(report));
    std::vector<NodeId> awaited = awaited_by(transaction);
    if (awaited.empty() && is_open) awaited = transaction.asked();
    for (const NodeId node : awaited) add_awaited(node, status);
    for (const ServiceId id : transaction.parts().services.busy()) add_busy(id, status);
}

// Returns the other nodes from which the transaction expects a message.
std::vector<NodeId> StatusView::awaited_by(const commit::Transaction& transaction) const {
    const commit::Options& options = table_.options();
    std::vector<NodeId> nodes = transaction.awaited(options.decision_register);
    std::erase_if(nodes, [&](NodeId node) { return node == options.self.node || node.value == 0; });
    return nodes;
}

}  // namespace cinnabar::node
