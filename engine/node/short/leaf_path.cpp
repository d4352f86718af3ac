#include "node/short/leaf_path.hpp"

#include <algorithm>
#include <utility>

#include "base/memory_shortage.hpp"
#include "commit/mutant.hpp"
#include "node/short/short_steps.hpp"

namespace cinnabar::node {

namespace {

using Poll = LeafState::Poll;

void forget_votes(Branch& branch) {
    for (Participation& part : branch.participations) part.path = {.role = part.path.role};
}

bool has_enlistments(const Branch& branch) {
    return std::ranges::any_of(branch.participations, &Participation::enlistments);
}

}  // namespace

LeafPath::Reply::Reply(const Branch& branch, std::optional<uint32_t> call_number)
    : tid(branch.tid), calls{branch.leaf().first_call, branch.leaf().last_call}, call(call_number) {
    for (const Participation& part : branch.participations)
        has_one_phase |= !part.votes() && part.path.role != ServiceClass::stateless;
}

// --- Calls --------------------------------------------------------------------------------------

bool LeafPath::is_from_root(const commit::CallTag& call) const {
    return call.caller == call.tid.birth && call.coordinator == call.caller &&
           call.callee == to_.self();
}

Branch* LeafPath::open(const commit::CallTag& call) const {
    if (!is_from_root(call) || to_.table.options().has_register() ||
        !to_.table.machine().of(call.tid).is_first_call(call))
        return nullptr;
    Branch& branch = to_.table.open_branch(call.tid);
    CNB_CHECK(!branch.has_owner && branch.participations.empty());
    branch.take_shape(ShortState::Shape::leaf);
    branch.leaf() = {.first_call = call.number, .last_call = call.number};
    branch.path.move_to(ShortState::Stage::working);
    return &branch;
}

// A participant that has voted read-only needs no outcome unless it works again, which only the
// machine keeps track of.
bool LeafPath::admit_next(Branch& branch, const commit::CallTag& call) const {
    const auto is_read_only = [](const Participation& part) {
        return part.path.vote == Vote::read_only;
    };
    const ShortState::Stage stage = branch.path.stage;
    if ((stage != ShortState::Stage::replied && stage != ShortState::Stage::working) ||
        !branch.is_leaf() || !is_from_root(call))
        return false;
    LeafState& leaf = branch.leaf();
    if (call.number != uint64_t{leaf.last_call} + 1 ||
        std::ranges::any_of(branch.participations, is_read_only))
        return false;
    if (leaf.prepare_record) {  // Rule 2.
        if (!commit::mutant(commit::Mutant::short_vote_not_withdrawn) &&
            !to_.log.append(commit::Withdrawn{call.tid}))
            return false;
        leaf.prepare_record.reset();
        leaf.has_withdrawn = true;
    }
    leaf.is_prepared = false;
    leaf.last_call = call.number;
    ++leaf.handlers;
    forget_votes(branch);
    branch.path.move_to(ShortState::Stage::working);
    return true;
}

bool LeafPath::end_call(Branch& branch, uint32_t number, EarlyVote early, Services called,
                        ShardLock& lock) const {
    LeafState& leaf = branch.leaf();
    CNB_CHECK(branch.path.stage == ShortState::Stage::working && leaf.handlers > 0);
    Reply reply(branch, number);
    if (leaf.handlers > 1) {
        --leaf.handlers;
        reply.serial = to_.table.machine().of(reply.tid).next_serial();
        lock.unlock();
        send(reply);
        return true;
    }
    const bool has_voters = std::ranges::any_of(branch.participations, &Participation::votes);
    if (has_enlistments(branch) || (!has_voters && !cast_vote(branch, reply))) return false;
    leaf.handlers = 0;
    leaf.returned_call = number;
    leaf.poll = has_voters && early != EarlyVote::off ? Poll::early : Poll::none;
    if (leaf.poll == Poll::none)
        reply.serial = to_.table.machine().of(reply.tid).next_serial();
    else if (!collect_votes(branch, reply, called, lock))
        return true;
    send_when_durable(branch, reply, called, lock);
    return true;
}

// --- The vote -----------------------------------------------------------------------------------

// The machine notifies the class `immediate` before the votes.
bool LeafPath::can_prepare(const Branch& branch, const NodeLife& from,
                           const commit::Prepare& request) {
    const auto is_immediate = [](const Participation& part) {
        return part.path.role == ServiceClass::immediate;
    };
    return branch.path.stage == ShortState::Stage::replied && !branch.leaf().is_prepared &&
           from == branch.tid.birth && request.coordinator == from && !has_enlistments(branch) &&
           std::ranges::none_of(branch.participations, is_immediate);
}

void LeafPath::prepare(Branch& branch, Services called, ShardLock& lock) const {
    CNB_CHECK(branch.path.stage == ShortState::Stage::replied && branch.leaf().handlers == 0);
    ++branch.cost.votes.messages;
    branch.leaf().poll = Poll::requested;
    forget_votes(branch);
    Reply reply(branch, std::nullopt);
    if (!collect_votes(branch, reply, called, lock)) return;
    ++branch.cost.votes.messages;
    to_.stats.of(reply.tid).count_sent(commit::Voted{});
    send_when_durable(branch, reply, called, lock);
}

// After false, the machine has taken over and the mutex is released. A participant that answers
// through its Question can end the branch, and the next call can then open another one.
bool LeafPath::collect_votes(Branch& branch, Reply& reply, Services called, ShardLock& lock) const {
    const Tid& tid = reply.tid;
    std::vector<Participation>& parts = branch.participations;
    size_t missing = 0;
    for (const Participation& part : parts) missing += part.votes();
    CNB_CHECK(missing > 0 && called != Services::elsewhere);
    const bool is_early = reply.call.has_value();
    branch.path.move_to(ShortState::Stage::voting);
    for (size_t i = 0; missing > 0; ++i) {
        if (!parts[i].votes()) continue;
        const Actions::Prepare request{tid, parts[i].service,
                                       to_.table.machine().of(tid).next_serial(), is_early};
        parts[i].path.is_asked = true;
        parts[i].path.asked_as = request.request;
        lock.unlock();
        const auto vote = to_.participants.ask(request, driver_.gate_of(tid));
        lock.lock();
        const bool is_same = to_.table.find_branch(tid) == &branch && i < parts.size() &&
                             parts[i].path.asked_as == request.request;
        if (!is_same) {
            lock.unlock();
            return false;
        }
        if (branch.is_short() && vote && is_usual_vote(to_, *vote, parts[i], is_early)) {
            parts[i].path.vote = commit::counted_vote(vote->vote, is_early);
            parts[i].path.has_answered = --missing > 0 || cast_vote(branch, reply);
            if (parts[i].path.has_answered) continue;
        }
        Actions actions = take_resumed(branch);
        if (vote) driver_.promotion().take_vote(*vote, actions);
        lock.unlock();
        driver_.run(std::move(actions), called);
        return false;
    }
    return true;
}

// A read-only vote stays on this path only if it leaves nothing. After a withdrawal, the machine
// makes any vote recoverable.
bool LeafPath::cast_vote(Branch& branch, Reply& reply) const {
    commit::Record record(std::in_place_type<commit::Prepared>);
    auto& prepared = std::get<commit::Prepared>(record);
    reply.serial = to_.table.machine().of(reply.tid).next_serial();
    Vote strongest = Vote::read_only;
    for (const Participation& part : branch.participations) {
        if (!part.votes()) continue;
        if (part.path.vote == Vote::none) return branch.log_attached(to_.log).has_value();
        if (part.path.vote == Vote::recoverable) prepared.services.push_back(part.service);
        strongest = std::max(strongest, commit::strength_of(part.path.vote));
    }
    reply.vote = strongest;
    LeafState& leaf = branch.leaf();
    if (strongest != Vote::recoverable && leaf.has_withdrawn) return false;
    if (strongest == Vote::read_only)
        return !reply.has_one_phase && (!reply.call || reply.calls.first == reply.calls.last);
    if (strongest == Vote::volatile_state) {
        reply.only_locks = branch.has_only_readers();
        leaf.is_prepared = true;
        return true;
    }

    reply.has_lock_free_readers = std::ranges::any_of(prepared.services, [this](ServiceId id) {
        return to_.participants.has_lock_free_readers(id);
    });
    prepared.tid = reply.tid;
    prepared.coordinator = reply.tid.birth;
    fill_report(reply, prepared.report);
    leaf.prepare_record = to_.log.append_live(record, branch.attached);
    if (!leaf.prepare_record) return false;
    leaf.is_prepared = true;
    branch.note_attached_as_logged();
    ++branch.cost.votes.forces;
    to_.stats.of(reply.tid).count_force();
    return true;
}

void LeafPath::fill_report(const Reply& reply, commit::Report& report) const {
    report.node = to_.self();
    report.serial = reply.serial;
    report.vote = reply.vote;
    report.released = reply.vote == Vote::read_only;
    report.told = reply.has_one_phase;
    report.only_locks = reply.only_locks;
    report.has_lock_free_readers = reply.has_lock_free_readers;
    commit::Edge& caller = report.heard.emplace_back();
    caller.node = reply.tid.birth;
    caller.calls.add(reply.calls);
}

// It releases the mutex.
void LeafPath::send_when_durable(Branch& branch, const Reply& reply, Services called,
                                 ShardLock& lock) const {
    branch.path.move_to(ShortState::Stage::replied);
    const std::optional<Lsn> record = branch.leaf().prepare_record;
    const bool is_release_due = record && to_.log.is_release_due(reply.tid);
    if (reply.vote == Vote::read_only) close(branch);
    lock.unlock();
    if (!record || commit::mutant(commit::Mutant::short_vote_early)) return send(reply);
    const auto force_and_send = [this, reply, record = *record, is_release_due] {
        if (force_record(to_, record, is_release_due)) send(reply);  // Rule 1.
    };
    if (called != Services::without_waiting || !driver_.forces().should_queue(*record))
        return force_and_send();
    if (commit::mutant(commit::Mutant::short_shared_force_ignored)) return send(reply);
    driver_.forces().add(*record, Lane::resumed, force_and_send);
}

void LeafPath::send(const Reply& reply) const {
    const Tid& tid = reply.tid;
    if (reply.call) {
        commit::ReplyTag tag;
        tag.settled = reply.vote == Vote::read_only;
        if (!tag.settled) fill_report(reply, tag.reports.emplace_back());
        to_.transport.reply({tid, tid.birth, to_.self(), *reply.call, tid.birth}, tag);
    } else {
        commit::Message vote = commit::Voted{tid};
        fill_report(reply, std::get<commit::Voted>(vote).reports.emplace_back());
        to_.transport.send(tid.birth.node, vote, 0);
    }
    to_.acks.send_durable();
}

// --- The outcome --------------------------------------------------------------------------------

bool LeafPath::take_commit(Branch& branch, const NodeLife& from,
                           const commit::Ended& outcome) const {
    const Tid& tid = outcome.tid;
    if (branch.path.stage != ShortState::Stage::replied || !branch.leaf().is_prepared ||
        outcome.outcome != Outcome::committed || from != tid.birth)
        return false;
    if (branch.leaf().prepare_record) {
        const std::optional<Lsn> record =
            to_.log.append(commit::Decided{tid, Outcome::committed, {}});
        if (!record) return false;
        to_.outcomes.of(tid).add_logged(tid, *record, to_.log.pool().stream().low_water());
        branch.path.commit_record = record;
    }
    ++branch.cost.outcome.messages;
    branch.leaf().wants_applied = outcome.wants_applied;
    branch.path.move_to(ShortState::Stage::committed);
    return true;
}

// The machine forgets no transaction before its participants have been notified.
void LeafPath::apply_commit(Branch& branch, Services called) const {
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    const Tid tid = branch.tid;
    ShardLock lock(to_.mutex.of(tid));
    const std::optional<ServiceId> last =
        branch.is_short() ? notify_in_turn(to_, branch, lock) : std::nullopt;
    if (!branch.is_short()) {
        Actions actions = take_resumed(branch);
        if (last) driver_.step(commit::EndDone{tid, *last}, actions);
        lock.unlock();
        return driver_.run(std::move(actions), called);
    }
    const Lsn record = branch.path.commit_record.value_or(Lsn{});
    const commit::Message ack = commit::Acknowledged{tid};
    if (!branch.path.commit_record && branch.has_only_readers())
        to_.acks.add_unhurried(tid.birth.node, ack);
    else  // Rule 3.
        to_.acks.add(tid.birth.node, ack,
                     commit::mutant(commit::Mutant::short_ack_early) ? Lsn{} : record);
    to_.stats.of(tid).count_sent(ack);
    to_.stats.of(tid).count_outcome(Outcome::committed);
    to_.table.machine().of(tid).note_commit(tid, record);
    const bool wants_applied = branch.leaf().wants_applied;
    close(branch);
    if (!wants_applied) return;
    const commit::Message applied = commit::Applied{tid};  // Rule 4.
    to_.stats.of(tid).count_sent(applied);
    lock.unlock();
    to_.transport.send(tid.birth.node, applied, 0);
}

Actions LeafPath::take_resumed(Branch& branch) const {
    driver_.promotion().promote(branch);
    const std::unique_ptr<Actions> resumed = std::move(branch.leaf().resumed);
    CNB_CHECK(resumed != nullptr, {"transaction", branch.tid.sequence});
    return std::move(*resumed);
}

void LeafPath::close(Branch& branch) const {
    CNB_CHECK(branch.attached.empty() && branch.client == branch.tid.birth.node);
    to_.admission.on_closed(branch.client, branch.tid, branch.place);
    to_.log.forget(branch.tid);
    to_.table.close_branch(branch);
}

}  // namespace cinnabar::node
