#include "node/remote/call_graph.hpp"

#include <algorithm>

#include "node/remote/doubt.hpp"

namespace cinnabar::node {

CallNeighbours CallGraph::neighbours_of(const Tid& tid) {
    using State = CallNeighbours::State;
    const std::lock_guard lock(to_.mutex.of(tid));
    const Branch* const branch = to_.table.find_branch(tid);
    if (branch == nullptr) return {State::unknown};
    const commit::Transaction* const promoted = to_.table.find(tid);
    if (promoted != nullptr ? !promoted->holds_services() : !to_.table.is_undecided(tid))
        return {State::ended};

    // A call that waits for room may wait for any of the calls in its window.
    CallNeighbours found{branch->unsent_calls > 0 ? State::opaque : State::active};
    found.has_conflicts = branch->has_conflicts;
    const auto add_callee = [&](const NodeLife& callee) { found.callees.push_back(callee.node); };
    if (promoted != nullptr) {
        const commit::CallTracker& calls = promoted->parts().calls;
        for (const commit::Edge& caller : calls.counts().heard)
            found.callers.push_back(caller.node.node);
        calls.for_each_callee(add_callee);
        if (is_opaque(*branch, *promoted)) found.state = State::opaque;
    } else if (branch->is_root()) {
        branch->root().calls.for_each_callee(add_callee);
    } else if (branch->is_leaf()) {
        found.callers.push_back(tid.birth.node);
    }
    return found;
}

void CallGraph::note_conflict(const Tid& tid) {
    const std::lock_guard lock(to_.mutex.of(tid));
    if (Branch* const branch = to_.table.find_branch(tid))
        branch->has_conflicts = branch->is_contended = true;
}

void CallGraph::note_end_of_wait(const Tid& tid, const DeadlockDetector::EndedWait& wait) {
    const std::lock_guard lock(to_.mutex.of(tid));
    Branch* const branch = to_.table.find_branch(tid);
    if (branch == nullptr) return;
    branch->has_conflicts = branch->is_contended = true;
    branch->place.ticket.lock_requested = wait.began;
    branch->place.ticket.lock_queue = wait.is_granted ? wait.writers : 0;
}

OccupiedThreads CallGraph::threads_of(const Tid& tid) {
    const std::lock_guard lock(to_.mutex.of(tid));
    const Branch* const branch = to_.table.find_branch(tid);
    return branch != nullptr ? branch->occupied : OccupiedThreads();
}

std::chrono::milliseconds CallGraph::idle_time_of(const Tid& tid) {
    const std::lock_guard lock(to_.mutex.of(tid));
    Branch* const branch = to_.table.find_branch(tid);
    if (branch == nullptr || !runs_programs_code(*branch)) return {};
    const Time now = to_.executor.now();
    // The node does not know which writer waits for space.
    if (!branch->idle_since || to_.space.is_awaited()) branch->idle_since = now;
    // A search comes back after the same interval as the patience, but not to the microsecond.
    return std::chrono::ceil<std::chrono::milliseconds>(now - branch->idle_since.value_or(now));
}

// Its owner or a handler has control, waits for no call, and is within no participant.
bool CallGraph::runs_programs_code(const Branch& branch) const {
    if (branch.unsent_calls > 0 || !to_.table.is_undecided(branch.tid)) return false;
    if (std::ranges::any_of(branch.participations, &Participation::enlistments)) return false;
    if (branch.is_short())
        return branch.path.stage == ShortState::Stage::working &&
               !(branch.is_root() && branch.root().calls.has_open_calls());
    const commit::Parts& parts = to_.table.find(branch.tid)->parts();
    return !parts.calls.has_open_calls() &&
           (parts.services.running_handlers() > 0 ||
            (parts.roles.is_owned_here() && !parts.roles.is_committing()));
}

// It was recovered, or it is in doubt, or no call leads to its owner because of a hand-over.
bool CallGraph::is_opaque(const Branch& branch, const commit::Transaction& transaction) const {
    const commit::Roles& roles = transaction.parts().roles;
    if (!branch.since || transaction.needs_operator()) return true;
    if (!roles.former_owners().empty() && !roles.is_owned_here()) return true;
    std::vector<NodeId> awaited = transaction.awaited(to_.table.options().decision_register);
    std::erase_if(awaited, [&](NodeId node) { return node == to_.self().node || node.value == 0; });
    return (transaction.is_prepared() || transaction.coordinator() == to_.self()) &&
           !awaited.empty() && std::ranges::none_of(awaited, [&](NodeId node) {
               return expects_answer(peers_, branch, transaction, node);
           });
}

}  // namespace cinnabar::node
