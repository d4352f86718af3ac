#include "node/short/owner_path.hpp"

#include <algorithm>
#include <utility>

#include "commit/mutant.hpp"
#include "node/short/short_steps.hpp"

namespace cinnabar::node {

namespace {

using Stage = ShortState::Stage;

bool has_leaves(const Branch& branch) {
    return branch.is_root() && !branch.root().calls.reports().empty();
}

// `last` is a report that has not been merged yet, or null.
bool are_all_readers(const Branch& branch, const commit::Report* last) {
    const auto is_reader = [last](const commit::Report& leaf) {
        return (last != nullptr && last->node == leaf.node ? *last : leaf).is_of_reader();
    };
    // A promotion replays the decision, so the machine's mutant must apply here too.
    const bool ignores_leaves = commit::mutant(commit::Mutant::any_reader_suffices);
    return (ignores_leaves || std::ranges::all_of(branch.root().calls.reports(), is_reader)) &&
           branch.has_only_readers();
}

// The machine notifies the class `immediate` before the votes.
bool can_finish_on_short_path(const Branch& branch, bool commit) {
    if (branch.is_root() && !(commit && branch.root().calls.has_only_leaves()))
        return false;  // Rule 3.
    return std::ranges::none_of(branch.participations, [&](const Participation& part) {
        return part.enlistments > 0 || (commit && part.path.role == ServiceClass::immediate);
    });
}

}  // namespace

// --- Calls --------------------------------------------------------------------------------------

std::optional<commit::CallTag> OwnerPath::make_call(Branch& branch, const NodeLife& callee) const {
    const commit::Options& node = to_.table.options();
    if (branch.path.stage != Stage::working || branch.is_leaf() || !node.can_coordinate ||
        node.has_register() || callee.node == node.self.node)
        return {};
    if (!branch.is_root()) {
        branch.take_shape(ShortState::Shape::root);
        std::destroy_at(&branch.root());
        new (&branch.root()) RootState{commit::CallTracker(node.self)};
    }
    const std::optional<uint32_t> number = branch.root().calls.begin_call(callee);
    if (!number) return {};
    return commit::CallTag{branch.tid, node.self, callee, *number, node.self};
}

bool OwnerPath::take_reply(Branch& branch, const commit::CallTag& call,
                           const commit::ReplyTag& reply) {
    return branch.is_root() && branch.path.stage == Stage::working && !reply.doom &&
           branch.root().calls.end_call(call.callee, call.number, &reply);
}

// --- The decision -------------------------------------------------------------------------------

bool OwnerPath::reach_outcome(Branch& branch, bool commit, ShardLock& lock) const {
    ShortState& state = branch.path;
    if (state.stage != Stage::working || !can_finish_on_short_path(branch, commit)) {
        promotion_.promote(branch);
        return false;
    }
    if (commit && !decide(branch, lock)) return false;
    if (branch.is_root() && branch.root().missing_votes > 0) {
        request_votes(branch);
        return false;
    }
    state.move_to(commit ? Stage::committed : Stage::aborted);
    if (!state.commit_record) return true;
    to_.outcomes.of(branch.tid).remember(branch.tid, Outcome::undecided);
    return !to_.log.is_on_disk() || branch.is_root() || notify_early(branch, lock);
}

// The exception to rule 2. Returns false if the transaction was promoted meanwhile. The store
// counts as notified from the start. Otherwise a checkpoint would list the transaction as open, and
// recovery would apply it again, over the later writes that the saved state has.
//
// The machine is not told of an early end, because it would forget a commit that can still be lost.
// After a promotion it notifies the store again, which then has nothing left to do.
bool OwnerPath::notify_early(Branch& branch, ShardLock& lock) const {
    const Lsn record = branch.path.commit_record.value();
    std::vector<Participation>& parts = branch.participations;
    const size_t enlisted = parts.size();  // The list may move while the mutex is free.
    for (size_t i = 0; i < enlisted; ++i) {
        const ServiceId service = parts[i].service;
        if (parts[i].path.vote != Vote::recoverable || !to_.participants.ends_early(service))
            continue;
        lock.unlock();
        const bool accepts = to_.participants.accepts_early_end(branch.tid, service);
        lock.lock();
        if (!branch.is_short()) return false;
        if (!accepts) continue;
        parts[i].is_notified = !commit::mutant(commit::Mutant::store_not_notified);
        lock.unlock();
        to_.participants.notify_early(branch.tid, service, record);
        lock.lock();
        if (!branch.is_short()) return false;
        parts[i].path.has_ended = true;
        if (commit::mutant(commit::Mutant::store_commit_forgotten_early))
            parts[i].path.is_notified = true;
    }
    return true;
}

// Collects the votes, and logs the result if one of them needs it. A participant may add entries to
// the list while the mutex is free, so the list is walked by index.
bool OwnerPath::decide(Branch& branch, ShardLock& lock) const {
    std::vector<Participation>& parts = branch.participations;
    size_t missing = 0;
    for (const Participation& part : parts) missing += part.votes();
    bool needs_record = has_leaves(branch);
    if (missing == 0 && needs_record && !log_own_vote(branch)) {
        promotion_.promote(branch);
        return false;
    }
    branch.path.move_to(Stage::voting);
    for (size_t i = 0; missing > 0; ++i) {
        if (!parts[i].votes()) continue;
        const Actions::Prepare request{branch.tid, parts[i].service};
        parts[i].path.is_asked = true;
        lock.unlock();
        const auto vote = to_.participants.ask(request, gates_.of(request.tid));
        lock.lock();
        if (vote) parts[i].path.vote = vote->vote;
        needs_record |= parts[i].path.vote == Vote::recoverable;
        if (!branch.is_short() || !vote || !is_usual_vote(to_, *vote, parts[i], false) ||
            (--missing == 0 && needs_record && !log_own_vote(branch))) {
            promotion_.promote(branch);
            if (vote) promotion_.take_vote(*vote, *branch.resumed);
            return false;
        }
        parts[i].path.has_answered = true;
    }
    return true;
}

// The commit record stands for this node's vote, unless the votes of leaves are missing.
bool OwnerPath::log_own_vote(Branch& branch) const {
    if (!has_leaves(branch)) return to_.table.options().can_coordinate && log_commit(branch);
    RootState& root = branch.root();
    CNB_CHECK(root.pending_acks.empty() && root.missing_votes == 0);
    for (const commit::Report& leaf : root.calls.reports()) {
        root.pending_acks.push_back({leaf.node, leaf.vote == Vote::recoverable});
        root.missing_votes += leaf.vote == Vote::none;
    }
    if (root.missing_votes > 0) return branch.log_attached(to_.log).has_value();
    return are_all_readers(branch, nullptr) || log_commit(branch);
}

void OwnerPath::request_votes(Branch& branch) const {
    const commit::CallTracker& calls = branch.root().calls;
    const commit::Message request = commit::Prepare{branch.tid, to_.self()};
    branch.resumed = std::make_unique<Actions>();
    calls.for_each_callee([&](const NodeLife& leaf) {
        if (calls.reports().find(leaf.node)->vote != Vote::none) return;
        branch.resumed->sends.push_back({leaf.node, request, 0});
        ++branch.cost.votes.messages;
        to_.stats.of(branch.tid).count_sent(request);
    });
    branch.path.move_to(Stage::awaits_votes);
}

// Rule 3. The report is merged last, because a promotion replays the reports.
bool OwnerPath::take_vote(Branch& branch, const NodeLife& from, const commit::Voted& voted) const {
    if (branch.path.stage != Stage::awaits_votes || voted.reports.size() != 1) return false;
    RootState& root = branch.root();
    const commit::Report& report = voted.reports.front();
    const commit::Report* const before = root.calls.reports().find(from.node);
    if (before == nullptr || before->vote != Vote::none || report.serial <= before->serial ||
        report.node != from || !root.calls.is_from_leaf(report))
        return false;
    const auto is_voter = [&](const commit::Debt& leaf) { return leaf.node == from; };
    CNB_CHECK(root.missing_votes > 0 && std::ranges::any_of(root.pending_acks, is_voter));
    if (report.vote == Vote::recoverable)
        std::ranges::find_if(root.pending_acks, is_voter)->recoverable = true;
    else if (report.vote == Vote::read_only && !report.told && root.pending_acks.size() > 1)
        root.pending_acks.erase_if(is_voter);
    else if (report.vote != Vote::volatile_state)
        return false;
    if (root.missing_votes == 1 || commit::mutant(commit::Mutant::short_votes_not_awaited)) {
        if (!are_all_readers(branch, &report) && !log_commit(branch)) return false;
        branch.path.move_to(Stage::committed);
        to_.outcomes.of(branch.tid).remember(branch.tid, Outcome::undecided);
    }
    root.calls.merge_reports(voted.reports);
    --root.missing_votes;
    ++branch.cost.votes.messages;
    return true;
}

// Rule 1.
bool OwnerPath::log_commit(Branch& branch) const {
    std::optional<Lsn>& record = branch.path.commit_record;
    if (has_leaves(branch)) {
        record = to_.log.append_live(
            commit::Decided{branch.tid, Outcome::committed, branch.root().pending_acks},
            branch.attached);
    } else if (const Result<Lsn> lsn = to_.log.append_commit(branch.tid, branch.attached)) {
        record = *lsn;
    }
    if (record) branch.note_attached_as_logged();
    return record.has_value();
}

// --- The outcome --------------------------------------------------------------------------------

std::optional<End> OwnerPath::complete(Branch& branch, ShardLock& lock) const {
    if (!branch.is_short()) return {};
    const bool commit = branch.path.stage == Stage::committed;
    const bool is_logged = branch.path.commit_record.has_value(),
               is_distributed = has_leaves(branch);
    const Tid& tid = branch.tid;
    // After a failed force the machine forces again, and reports that the log has failed.
    if (is_distributed ? !announce(branch, lock) : is_logged && !make_durable(branch, lock))
        promotion_.promote(branch);
    if (!branch.is_short()) return {};
    if (const std::optional<ServiceId> last = notify_in_turn(to_, branch, lock)) {
        stepper_.step(commit::EndDone{tid, *last}, *branch.resumed);
        return {};
    }

    End end{.outcome = commit ? Outcome::committed : Outcome::aborted, .cause = {}};
    if (!commit) end.cause = {Reason::requested, tid.birth.node};
    if (is_logged) {
        end.cost.outcome.forces = 1;
        to_.stats.of(tid).count_force();
    }
    to_.outcomes.of(tid).remember(tid, end.outcome);
    if (is_distributed) {
        await_acks(branch, end.cost);
        if (!branch.root().pending_applies.empty()) {  // Rule 5.
            branch.held_end = end;
            branch.resumed = std::make_unique<Actions>();
            return {};
        }
    } else {
        to_.stats.of(tid).count_outcome(end.outcome);
        to_.table.close_branch(branch);
    }
    return end;
}

// Rule 2.
bool OwnerPath::make_durable(Branch& branch, ShardLock& lock) const {
    const bool is_release_due = to_.log.is_release_due(branch.tid);
    const Lsn record = branch.path.commit_record.value();
    lock.unlock();
    const bool is_durable = force_record(to_, record, is_release_due);
    if (is_durable) to_.acks.send_durable();
    lock.lock();
    return is_durable;
}

// The same with leaves. Their list does not change before the stage `awaits_acks`.
bool OwnerPath::announce(Branch& branch, ShardLock& lock) const {
    const bool is_release_due = to_.log.is_release_due(branch.tid);
    const std::optional<Lsn> record = branch.path.commit_record;
    RootState& root = branch.root();
    root.is_announced = true;
    if (!to_.table.options().early_return &&
        !commit::mutant(commit::Mutant::short_applies_not_awaited))
        for (const commit::Report& leaf : root.calls.reports())
            if (leaf.has_lock_free_readers) root.pending_applies.push_back(leaf.node.node);
    const commit::PendingApplies::Nodes asked = root.pending_applies;
    lock.unlock();
    const bool is_durable = !record || commit::mutant(commit::Mutant::short_outcome_early) ||
                            force_record(to_, *record, is_release_due);
    if (is_durable) {
        for (const commit::Debt& leaf : root.pending_acks) {
            const bool wants_applied = std::ranges::count(asked, leaf.node.node) != 0;
            to_.transport.send(
                leaf.node.node,
                commit::Ended{branch.tid, Outcome::committed, {}, leaf.node, wants_applied}, 0);
        }
        if (record) to_.acks.send_durable();
    }
    lock.lock();
    root.is_announced = is_durable;
    return is_durable;
}

void OwnerPath::await_acks(Branch& branch, Cost& cost) const {
    for (size_t leaves = branch.root().pending_acks.size(); leaves > 0; --leaves) {
        ++cost.outcome.messages;
        to_.stats.of(branch.tid).count_sent(commit::Ended{});
    }
    cost.outcome.messages += branch.cost.outcome.messages;  // A leaf may have applied it already.
    cost.votes = branch.cost.votes;
    branch.cost = cost;
    branch.path.move_to(Stage::awaits_acks);
    to_.timers.schedule_retry(branch.timers, TimerQueue::Retry::outcome);
}

bool OwnerPath::take_applied(Branch& branch, const NodeLife& from) {
    if (!branch.is_root() ||
        branch.root().pending_applies.erase_if([&](NodeId leaf) { return leaf == from.node; }) == 0)
        return false;
    ++branch.cost.outcome.messages;
    return true;
}

// Rule 4. If the log refuses the last record, a restart only resends the outcome.
bool OwnerPath::take_ack(Branch& branch, const NodeLife& from,
                         const commit::Acknowledged& ack) const {
    if (branch.path.stage != Stage::awaits_acks || ack.is_mismatch ||
        std::ranges::count(branch.root().pending_applies, from.node) != 0)
        return false;
    CNB_CHECK(!branch.is_forgotten);
    commit::Debts& pending = branch.root().pending_acks;
    if (pending.erase_if([&](const commit::Debt& leaf) { return leaf.node == from; }) == 0)
        return false;
    ++branch.cost.outcome.messages;
    // A promotion replays the acknowledgements, so the machine's mutant must apply here too.
    if (!pending.empty() && !commit::mutant(commit::Mutant::short_acks_not_awaited) &&
        !commit::mutant(commit::Mutant::debts_forgotten))
        return true;
    if (branch.path.commit_record) to_.log.append(commit::Forgotten{ack.tid});
    to_.stats.of(ack.tid).count_outcome(Outcome::committed);
    to_.table.machine().of(ack.tid).note_commit(ack.tid, {});
    to_.log.forget(ack.tid);
    to_.table.close_branch(branch);
    return true;
}

}  // namespace cinnabar::node
