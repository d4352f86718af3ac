#include "node/remote/remote.hpp"

#include <utility>

#include "base/memory_shortage.hpp"
#include "node/errors.hpp"

namespace cinnabar::node {

namespace {

constexpr std::chrono::microseconds kMicrosecond{1};
// Later times, which only a faulty peer can state, would overflow the clock's type.
constexpr uint64_t kBeganUsMax = std::chrono::system_clock::duration::max() / kMicrosecond;

// The node at which a transaction began draws its key, when the key is first needed.
uint64_t key_of(Branch& branch, const NodeLife& self, Transport& transport) {
    if (branch.key == 0 && branch.tid.birth == self) branch.key = transport.draw_key();
    return branch.key;
}

// Takes the deadline from a call or a hand-over, unless the transaction has one already.
void adopt_deadline(Branch& branch, Time now, std::chrono::milliseconds time_left,
                    TimerQueue& timers) {
    if (branch.timers.has_deadline()) return;
    if (!branch.since) branch.since = now;
    timers.set_deadline(branch.timers, now + time_left);
}

// The branch's timers cannot tell the deadline, because they forget one that has passed.
void note_given_up(BacklogPlace& place, Time now) {
    if (!place.given_up) place.given_up = std::min(now, place.ticket.deadline());
}

// A handler has returned.
void note_if_missed(BacklogPlace& place, Time now) {
    if (now + Backlog::kRounding >= place.ticket.deadline()) note_given_up(place, now);
    place.is_miss = place.given_up.has_value();
}

}  // namespace

// --- Calls --------------------------------------------------------------------------------------

Result<Call> Remote::make_call(const Tid& tid, const NodeLife& callee, bool can_coordinate) {
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    std::lock_guard lock(to_.mutex.of(tid));
    Branch* branch = to_.table.find_short(tid);
    auto tag = branch != nullptr ? driver_.owner_path().make_call(*branch, callee) : std::nullopt;
    if (!tag) {
        Actions none;
        const auto answer = driver_.step(commit::MakeCall{tid, callee, can_coordinate}, none);
        if (answer.refusal) return fail(error_of(tid, *answer.refusal, to_.table));
        tag = answer.tag;
        branch = &to_.table.branch(tid);
    }
    branch->idle_since.reset();
    return Call{*tag,
                to_.timers.time_left(branch->timers),
                key_of(*branch, to_.self(), to_.transport),
                branch->began_us,
                branch->has_owner,
                branch->has_conflicts,
                branch->timers.deadline(),
                branch->has_owner ? OccupiedThreads() : branch->occupied};
}

Result<Call> Remote::hold(const Tid& tid) {
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    Actions actions;
    std::lock_guard lock(to_.mutex.of(tid));
    const auto refusal =
        driver_.step(commit::Enter{tid, {}, ServiceClass::stateless}, actions).refusal;
    driver_.run_elsewhere(std::move(actions));
    if (refusal) return fail(error_of(tid, *refusal, to_.table));
    Branch& branch = to_.table.branch(tid);
    ++branch.unsent_calls;
    return Call{.tag = {},
                .time_left = to_.timers.time_left(branch.timers),
                .is_owned_here = branch.has_owner};
}

void Remote::release(const Tid& tid) {
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    Actions actions;
    std::lock_guard lock(to_.mutex.of(tid));
    if (Branch* const branch = to_.table.find_branch(tid)) --branch->unsent_calls;
    driver_.step(commit::Leave{tid, {}}, actions);
    driver_.run_elsewhere(std::move(actions));
}

const commit::CallTracker* Remote::calls_of(const Tid& tid) const {
    if (const Branch* branch = to_.table.find_short(tid))
        return branch->is_root() ? &branch->root().calls : nullptr;
    const commit::Transaction* transaction = to_.table.find(tid);
    return transaction != nullptr ? &transaction->parts().calls : nullptr;
}

Seniority Remote::seniority(const Tid& tid) {
    std::lock_guard lock(to_.mutex.of(tid));
    const commit::CallTracker* calls = calls_of(tid);
    Seniority seniority{
        .began = {},
        .is_distributed = tid.birth != to_.self() || (calls != nullptr && calls->has_callees())};
    const uint64_t began_us = to_.table.branch(tid).began_us;
    if (began_us != 0 && began_us <= kBeganUsMax)
        seniority.began.emplace(static_cast<int64_t>(began_us) * kMicrosecond);
    return seniority;
}

bool Remote::has_called(const Tid& tid, NodeId node) {
    std::lock_guard lock(to_.mutex.of(tid));
    const commit::CallTracker* calls = calls_of(tid);
    return calls != nullptr && calls->has_called(node);
}

size_t Remote::transactions_with(NodeId node) {
    std::lock_guard lock(to_.mutex);
    size_t count = 0;
    driver_.promotion().promote_distributed();
    for (const auto& [tid, transaction] : to_.table.machine().transactions())
        count += transaction.parts().calls.has_called(node) ||
                 transaction.parts().calls.reports().find(node) != nullptr ||
                 transaction.coordinator().node == node ||
                 std::ranges::count(transaction.awaited({}), node) != 0;
    return count;
}

std::optional<NodeId> Remote::absent_awaited_node() {
    std::lock_guard lock(to_.mutex);
    driver_.promotion().promote_distributed();
    for (const auto& [tid, transaction] : to_.table.machine().transactions())
        for (const NodeId node : transaction.awaited({}))
            if (node.has_log() && node != to_.self().node && !peers_.is_connected(node))
                return node;
    return {};
}

bool Remote::is_contended(const Tid& tid) {
    std::lock_guard lock(to_.mutex.of(tid));
    const Branch* const branch = to_.table.find_branch(tid);
    return branch != nullptr && branch->is_contended;
}

bool Remote::is_undecided(const Tid& tid) {
    std::lock_guard lock(to_.mutex.of(tid));
    return to_.table.is_undecided(tid);
}

Time Remote::deadline_of(const Tid& tid) {
    std::lock_guard lock(to_.mutex.of(tid));
    const Branch* const branch = to_.table.find_branch(tid);
    return branch != nullptr && branch->timers.has_deadline() ? branch->timers.deadline()
                                                              : to_.executor.now();
}

void Remote::call_returned(const commit::CallTag& call,
                           const std::optional<commit::ReplyTag>& reply, Services called) {
    if (reply) {
        const OnMemoryShortage waits(OnMemoryShortage::wait);
        const std::lock_guard lock(to_.mutex.of(call.tid));
        Branch* const branch = to_.table.find_short(call.tid);
        if (branch != nullptr && OwnerPath::take_reply(*branch, call, *reply)) return;
    }
    driver_.submit(commit::CallReturned{call.tid, call.callee, call.number, reply}, called);
}

void Remote::doom(const Tid& tid, const Cause& cause) {
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    Actions actions;
    driver_.step(commit::RequestAbort{tid, false, cause}, actions);
    driver_.run_elsewhere(std::move(actions));
}

// The timer may not have noticed yet that the deadline has passed.
void Remote::call_failed(const commit::CallTag& call) {
    const std::lock_guard lock(to_.mutex.of(call.tid));
    const Branch* const branch = to_.table.find_branch(call.tid);
    if (branch == nullptr) return;
    doom(call.tid, to_.executor.now() >= branch->timers.deadline()
                       ? Cause{Reason::deadline, to_.self().node}
                       : Cause{Reason::call_failed, call.callee.node});
}

void Remote::note_remote_write(const Tid& tid) {
    const std::lock_guard lock(to_.mutex.of(tid));
    if (Branch* const branch = to_.table.find_branch(tid))
        branch->handlers.note_unattributed_write();
}

// The handler is not a participant itself. The participants that it uses enlist on their own.
Result<void> Remote::admit(const Call& call, std::string_view method) {
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    const Tid& tid = call.tag.tid;
    const NodeId client = call.tag.caller.node;
    std::unique_lock lock(to_.mutex.of(tid));
    Branch* const old = to_.table.find_branch(tid);
    if (old != nullptr) {
        if (old->key == call.key) {
            old->has_conflicts |= call.has_conflicts;
            old->occupied = call.occupied;
            old->idle_since.reset();
            old->place.ticket.forget_timeout();
            if (leaf_path_.admit_next(*old, call.tag)) {
                old->handlers.on_call_admitted();
                return {};
            }
        }
        driver_.promotion().promote(*old);
    }
    const Time now = to_.executor.now();
    BacklogPlace place;
    const bool is_new = old == nullptr || to_.table.find(tid) == nullptr;
    if (is_new) {
        if (to_.outcomes.of(tid).has_logged_outcome(tid))
            return fail(Errc::ended,
                        "transaction " + text_of(tid) + " has ended at node " +
                            text_of(to_.self().node) +
                            "; if it has only just begun, two nodes have the same id " +
                            text_of(tid.birth.node) +
                            ", or its pool was recreated and not opened as restored");
        if (const auto rejection = to_.admission.try_open(
                client, {tid, method, now, call.time_left, call.tag.number, call.timeout}, place)) {
            lock.unlock();
            return to_.admission.refuse(rejection->why, rejection->code, rejection->message);
        }
    } else if (Branch& known = to_.table.branch(tid);
               known.since && call.key != key_of(known, to_.self(), to_.transport)) {
        // A recovered transaction has no key to check, and the protocol refuses all its calls.
        lock.unlock();
        return to_.admission.refuse(Refused::stranger, Errc::permission,
                                    "node " + text_of(client) + " calls for transaction " +
                                        text_of(tid) + ", in which it has not been called");
    }
    Branch* const leaf = old == nullptr ? leaf_path_.open(call.tag) : nullptr;
    if (leaf == nullptr) {
        Actions actions;
        const auto refusal =
            driver_.step(commit::CallArrived{call.tag, {}, ServiceClass::stateless}, actions)
                .refusal;
        driver_.run_elsewhere(std::move(actions));
        if (refusal && is_new) to_.admission.on_refused(client, place);
        if (refusal) return fail(error_of(tid, *refusal, to_.table));
    }
    Branch& branch = leaf != nullptr ? *leaf : to_.table.branch(tid);
    if (is_new) {
        branch.client = client;
        branch.place = place;
        branch.key = call.key;
        branch.began_us = call.began_us;
        branch.has_conflicts = call.has_conflicts;
        branch.occupied = call.occupied;
    }
    branch.handlers.on_call_admitted();
    adopt_deadline(branch, now, call.time_left, to_.timers);
    return {};
}

Result<void> Remote::check_not_over(const Tid& tid) {
    const std::lock_guard lock(to_.mutex.of(tid));
    const Branch* const branch = to_.table.find_branch(tid);
    if (branch == nullptr || (!branch->is_short() && !to_.table.is_undecided(tid)))
        return fail(Errc::aborted, "transaction " + text_of(tid) + " has aborted");
    if (branch->timers.has_deadline() && to_.executor.now() < branch->timers.deadline()) return {};
    return fail(Errc::timed_out, "the deadline of transaction " + text_of(tid) + " has passed");
}

bool Remote::check_writes(const Tid& tid, const HandlerTurns::Handler* handler, bool has_failed) {
    if (handler == nullptr) return false;
    if (handler->has_written() && !has_failed) return true;
    const std::lock_guard lock(to_.mutex.of(tid));
    Branch* const branch = to_.table.find_branch(tid);
    if (branch == nullptr) return false;
    const bool has_written = handler->has_written() || branch->handlers.has_unattributed_write();
    if (has_failed && has_written)
        doom(tid, {Reason::call_failed, to_.self().node});
    else if (has_failed)
        branch->handlers.on_failure_without_write();
    return has_written;
}

void Remote::leave(const commit::CallTag& call, EarlyVote early, Services called) {
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    ShardLock lock(to_.mutex.of(call.tid));
    Branch* const branch = to_.table.find_branch(call.tid);
    if (branch != nullptr) {
        note_if_missed(branch->place, to_.executor.now());
        branch->handlers.on_handler_left();
    }
    if (branch != nullptr && branch->is_short()) {
        if (called != Services::elsewhere && peers_.is_connected(call.caller.node) &&
            leaf_path_.end_call(*branch, call.number, early, called, lock))
            return;
        driver_.promotion().promote(*branch);
    }
    Actions actions;
    const commit::Transaction* transaction = to_.table.find(call.tid);
    const bool reaches_coordinator =
        transaction != nullptr && peers_.is_connected(transaction->coordinator().node);
    driver_.step(commit::HandlerLeft{call, {}, early, reaches_coordinator}, actions);
    lock.unlock();
    driver_.run(std::move(actions), called);
}

// --- Messages -----------------------------------------------------------------------------------

void Remote::receive(const NodeLife& from, const commit::Message& message, Services called,
                     uint64_t proof) {
    if (!receive_on_short_path(from, message, called))
        driver_.run(accept(from, message, proof), called);
}

void Remote::receive_in_round(const NodeLife& from, const commit::Message& message,
                              uint64_t proof) {
    if (!receive_on_short_path(from, message, Services::elsewhere))
        driver_.post(accept(from, message, proof));
}

bool Remote::receive_on_short_path(const NodeLife& from, const commit::Message& message,
                                   Services called) {
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    const Tid& tid = subject_of(message);
    ShardLock lock(to_.mutex.of(tid));
    Branch* const branch = to_.table.find_short(tid);
    if (branch == nullptr) return false;
    if (const auto* ack = std::get_if<commit::Acknowledged>(&message))
        return driver_.owner_path().take_ack(*branch, from, *ack);
    if (std::holds_alternative<commit::Applied>(message)) {
        if (!OwnerPath::take_applied(*branch, from)) return false;
        driver_.report_if_visible(*branch, lock, called);
        return true;
    }
    if (const auto* voted = std::get_if<commit::Voted>(&message)) {
        if (!driver_.owner_path().take_vote(*branch, from, *voted)) return false;
        if (branch->path.stage == ShortState::Stage::committed)
            driver_.complete_commit(*branch, lock, called);
        return true;
    }
    if (const auto* request = std::get_if<commit::Prepare>(&message)) {
        if (!LeafPath::can_prepare(*branch, from, *request)) return false;
        if (called != Services::elsewhere) {
            leaf_path_.prepare(*branch, called, lock);
            return true;
        }
        lock.unlock();
        // The job receives it again. An abort may overtake it, as it may on another route.
        to_.executor.post(Lane::step, [this, tid] {
            receive(tid.birth, commit::Prepare{tid, tid.birth}, Services::without_waiting);
        });
        return true;
    }
    const auto* outcome = std::get_if<commit::Ended>(&message);
    if (outcome == nullptr || !leaf_path_.take_commit(*branch, from, *outcome)) return false;
    lock.unlock();
    if (called == Services::elsewhere)
        to_.executor.post(Lane::step, [this, branch] {
            leaf_path_.apply_commit(*branch, Services::without_waiting);
        });
    else
        leaf_path_.apply_commit(*branch, called);
    return true;
}

Actions Remote::accept(const NodeLife& from, const commit::Message& message, uint64_t proof) {
    const Tid& tid = subject_of(message);
    Actions actions;
    std::unique_lock lock(to_.mutex.of(tid));
    driver_.promotion().promote(tid);
    if (Branch* branch = to_.table.find_branch(tid)) {
        branch->count(message);
        const auto* const ended = std::get_if<commit::Ended>(&message);
        if (ended != nullptr && ended->outcome == Outcome::aborted)
            note_given_up(branch->place, to_.executor.now());
    }
    if (const auto* inquiry = std::get_if<commit::Inquiry>(&message))
        if (const auto ended = recall_outcome(*inquiry)) {
            to_.stats.of(tid).count_sent(*ended);
            actions.sends.push_back({from.node, *ended, 0});
            return actions;
        }
    // The key authorises a sender only until a coordinator is named. After that, node ids do.
    const bool knows_key =
        to_.table.is_undecided(tid) && !to_.table.find(tid)->coordinator() &&
        proof == to_.transport.proof_of(key_of(to_.table.branch(tid), to_.self(), to_.transport),
                                        from.node);
    if (driver_.step(commit::Received{from, message, knows_key}, actions).refusal ==
        commit::Refusal::stranger) {
        lock.unlock();
        to_.admission.refuse(Refused::stranger, Errc::permission,
                             "node " + text_of(from.node) + " is not authorised to send '" +
                                 std::string(commit::kMessageNames[message.index()]) +
                                 "' for transaction " + text_of(tid));
        return {};
    }
    if (const auto* handed = std::get_if<commit::HandedOver>(&message))
        if (Branch* branch = to_.table.find_branch(tid)) {
            if (branch->key == 0) branch->key = handed->key;
            adopt_deadline(*branch, to_.executor.now(), handed->time_left, to_.timers);
        }
    return actions;
}

// The protocol forgets an outcome that all nodes have acknowledged, and then presumes abort. A node
// that was restored may have lost what it acknowledged, and cannot accept a presumption.
std::optional<commit::Ended> Remote::recall_outcome(const commit::Inquiry& inquiry) {
    const Tid& tid = inquiry.tid;
    if (!inquiry.is_prepared || inquiry.coordinator.node != to_.self().node ||
        to_.table.find(tid) != nullptr || !restore_check_.is_before_restore(inquiry.voter))
        return {};
    const Result<Outcome> outcome = to_.outcomes.of(tid).lookup(tid, {});
    if (outcome == Outcome::committed || restore_check_.has_committed_with(inquiry.voter.node, tid))
        return commit::Ended{tid, Outcome::committed, {}, inquiry.voter};
    if (outcome == Outcome::aborted && inquiry.coordinator == to_.self())
        return commit::Ended{
            tid, Outcome::aborted, {Reason::refused, to_.self().node}, inquiry.voter};
    return {};
}

void Remote::undelivered(NodeId to, const commit::Message& message) {
    const auto* ended = std::get_if<commit::Ended>(&message);
    if (std::holds_alternative<commit::Prepare>(message) ||
        std::holds_alternative<commit::Inquiry>(message) ||
        std::holds_alternative<commit::HandedOver>(message) ||
        (ended != nullptr && ended->outcome == Outcome::committed))
        driver_.submit(commit::Unreached{subject_of(message), to}, Services::elsewhere);
}

// --- Sessions -----------------------------------------------------------------------------------

void Remote::peer_found(const NodeLife& peer) {
    {
        std::lock_guard lock(to_.mutex);
        peers_.connect(peer.node);
    }
    to_.reporter.notice("connected to node " + text_of(peer));
    driver_.submit(commit::PeerFound{peer});
}

void Remote::peer_lost(const NodeLife& peer) {
    Actions actions;
    {
        std::lock_guard lock(to_.mutex);
        if (const Tid standing = peers_.disconnect(peer.node))
            driver_.step(commit::RequestAbort{standing}, actions);
        driver_.step(commit::PeerLost{peer}, actions);
    }
    to_.reporter.notice("lost node " + text_of(peer));
    // Each transaction gets a task of its own, so that a blocked participant delays no other.
    for (auto& [tid, group] : actions.extract_by_transaction())
        driver_.run_elsewhere(std::move(group));
    driver_.run(std::move(actions));
}

void Remote::set_register_reachable(bool is_reachable) {
    std::lock_guard lock(to_.mutex);
    peers_.set_register_reachable(is_reachable);
}

Remote::Links Remote::links_of(const Tid& tid) {
    std::lock_guard lock(to_.mutex.of(tid));
    driver_.promotion().promote(tid);
    if (!to_.table.is_undecided(tid)) return {};
    const commit::Transaction& transaction = *to_.table.find(tid);
    std::vector<commit::Report> reports = transaction.known();  // This node's own is the first.
    return {transaction.coordinator(), std::move(reports.front().made)};
}

// A standing transaction has no owner and no deadline. peer_lost() aborts it.
Result<Work> Remote::enter_standing(NodeId client) {
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    std::unique_lock lock(to_.mutex);
    Tid tid = peers_.standing_of(client);
    if (!tid) {
        Actions none;
        tid = tids_.next();
        driver_.step(commit::Begin{tid}, none);
        peers_.set_standing(client, tid);
        Branch& branch = to_.table.branch(tid);
        branch.since = to_.executor.now();
        branch.client = client;
        branch.is_standing = true;
    }
    lock.unlock();
    return to_.participants.resources().delayed().enter(tid);
}

}  // namespace cinnabar::node
