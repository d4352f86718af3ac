// The manager's interface to the transport: calls, replies, messages and sessions.
#include <utility>

#include "node/errors.hpp"
#include "node/manager.hpp"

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

}  // namespace

// --- Calls --------------------------------------------------------------------------------------

Result<Call> Manager::make_call(const Tid& tid, const NodeLife& callee, bool can_coordinate) {
    Actions none;
    std::lock_guard lock(mutex_.of(tid));
    const auto answer = step(commit::MakeCall{tid, callee, can_coordinate}, none);
    if (answer.refusal) return fail(error_of(tid, *answer.refusal, table_));
    Branch& branch = table_.branch(tid);
    return Call{answer.tag, timers_.time_left(branch.timers), key_of(branch, life(), transport_),
                branch.began_us, branch.has_owner};
}

Seniority Manager::seniority(const Tid& tid) {
    std::lock_guard lock(mutex_.of(tid));
    const commit::Transaction* transaction = table_.find(tid);
    Seniority seniority{
        .began = {},
        .is_distributed = tid.birth != life() ||
                          (transaction != nullptr && transaction->parts().calls.has_callees())};
    const uint64_t began_us = table_.branch(tid).began_us;
    if (began_us != 0 && began_us <= kBeganUsMax)
        seniority.began.emplace(static_cast<int64_t>(began_us) * kMicrosecond);
    return seniority;
}

bool Manager::has_called(const Tid& tid, NodeId node) {
    std::lock_guard lock(mutex_.of(tid));
    const commit::Transaction* transaction = table_.find(tid);
    return transaction != nullptr && transaction->parts().calls.has_called(node);
}

bool Manager::is_undecided(const Tid& tid) {
    std::lock_guard lock(mutex_.of(tid));
    return table_.is_undecided(tid);
}

std::chrono::milliseconds Manager::time_left(const Tid& tid) {
    std::lock_guard lock(mutex_.of(tid));
    const Branch* const branch = table_.find_branch(tid);
    return branch == nullptr ? std::chrono::milliseconds() : timers_.time_left(branch->timers);
}

void Manager::call_returned(const commit::CallTag& call, std::optional<commit::ReplyTag> reply,
                            Services called) {
    submit(commit::CallReturned{call.tid, call.callee, call.number, std::move(reply)}, called);
}

// The handler is not a participant itself. The participants that it uses enlist on their own.
Result<void> Manager::admit(const Call& call) {
    const Tid& tid = call.tag.tid;
    const NodeId client = call.tag.caller.node;
    std::unique_lock lock(mutex_.of(tid));
    local_.promote(tid);
    const bool is_new = table_.find(tid) == nullptr;
    if (is_new) {
        if (outcomes_.of(tid).has_logged_outcome(tid))
            return fail(Errc::ended,
                        "transaction " + text_of(tid) + " has ended at node " +
                            text_of(life().node) +
                            "; if it has only just begun, two nodes have the same id " +
                            text_of(tid.birth.node) +
                            ", or its pool was recreated and not opened as restored");
        if (const auto rejection = admission_.try_open(client)) {
            lock.unlock();
            return admission_.refuse(rejection->why, rejection->code, rejection->message);
        }
    } else if (Branch& known = table_.branch(tid);
               known.since && call.key != key_of(known, life(), transport_)) {
        // A recovered transaction has no key to check, and the protocol refuses all its calls.
        lock.unlock();
        return admission_.refuse(Refused::stranger, Errc::permission,
                                 "node " + text_of(client) + " calls for transaction " +
                                     text_of(tid) + ", in which it has not been called");
    }
    Actions actions;
    const auto refusal =
        step(commit::CallArrived{call.tag, {}, ServiceClass::stateless}, actions).refusal;
    run_elsewhere(std::move(actions));
    if (refusal && is_new) admission_.on_closed(client);
    if (refusal) return fail(error_of(tid, *refusal, table_));
    Branch& branch = table_.branch(tid);
    if (is_new) {
        branch.client = client;
        branch.key = call.key;
        branch.began_us = call.began_us;
    }
    adopt_deadline(branch, executor_.now(), call.time_left, timers_);
    return {};
}

void Manager::leave(const commit::CallTag& call, EarlyVote early, Services called) {
    run(end_call(call, early), called);
}

Actions Manager::end_call(const commit::CallTag& call, EarlyVote early) {
    Actions actions;
    const std::lock_guard lock(mutex_.of(call.tid));
    const commit::Transaction* transaction = table_.find(call.tid);
    const bool reaches_coordinator =
        transaction != nullptr && peers_.is_connected(transaction->coordinator().node);
    step(commit::HandlerLeft{call, {}, early, reaches_coordinator}, actions);
    return actions;
}

// --- Messages -----------------------------------------------------------------------------------

void Manager::receive(const NodeLife& from, const commit::Message& message, Services called,
                      uint64_t proof) {
    run(accept(from, message, proof), called);
}

Actions Manager::accept(const NodeLife& from, const commit::Message& message, uint64_t proof) {
    const Tid& tid = subject_of(message);
    Actions actions;
    std::unique_lock lock(mutex_.of(tid));
    local_.promote(tid);
    if (Branch* branch = table_.find_branch(tid)) branch->count(message);
    if (const auto* inquiry = std::get_if<commit::Inquiry>(&message))
        if (const auto ended = recall_outcome(*inquiry)) {
            stats_.of(tid).count_sent(*ended);
            actions.sends.push_back({from.node, *ended, 0});
            return actions;
        }
    // The key authorises a sender only until a coordinator is named. After that, node ids do.
    const bool knows_key =
        table_.is_undecided(tid) && !table_.find(tid)->coordinator() &&
        proof == transport_.proof_of(key_of(table_.branch(tid), life(), transport_), from.node);
    if (step(commit::Received{from, message, knows_key}, actions).refusal ==
        commit::Refusal::stranger) {
        lock.unlock();
        admission_.refuse(Refused::stranger, Errc::permission,
                          "node " + text_of(from.node) + " is not authorised to send '" +
                              std::string(commit::kMessageNames[message.index()]) +
                              "' for transaction " + text_of(tid));
        return {};
    }
    if (const auto* handed = std::get_if<commit::HandedOver>(&message))
        if (Branch* branch = table_.find_branch(tid)) {
            if (branch->key == 0) branch->key = handed->key;
            adopt_deadline(*branch, executor_.now(), handed->time_left, timers_);
        }
    return actions;
}

// The protocol forgets an outcome that all nodes have acknowledged, and then presumes abort. A node
// that was restored may have lost what it acknowledged, and cannot accept a presumption.
std::optional<commit::Ended> Manager::recall_outcome(const commit::Inquiry& inquiry) {
    const Tid& tid = inquiry.tid;
    if (!inquiry.is_prepared || inquiry.coordinator.node != life().node ||
        table_.find(tid) != nullptr || !restore_check_.is_before_restore(inquiry.voter))
        return {};
    const Result<Outcome> outcome = outcomes_.of(tid).lookup(tid, {});
    if (outcome == Outcome::committed || restore_check_.has_committed_with(inquiry.voter.node, tid))
        return commit::Ended{tid, Outcome::committed, {}, inquiry.voter};
    if (outcome == Outcome::aborted && inquiry.coordinator == life())
        return commit::Ended{tid, Outcome::aborted, {Reason::refused, life().node}, inquiry.voter};
    return {};
}

void Manager::undelivered(NodeId to, const commit::Message& message) {
    const auto* ended = std::get_if<commit::Ended>(&message);
    if (std::holds_alternative<commit::Prepare>(message) ||
        std::holds_alternative<commit::Inquiry>(message) ||
        std::holds_alternative<commit::HandedOver>(message) ||
        (ended != nullptr && ended->outcome == Outcome::committed))
        submit(commit::Unreached{subject_of(message), to}, Services::elsewhere);
}

// --- Sessions -----------------------------------------------------------------------------------

Result<void> Manager::peer_found(const NodeLife& peer) {
    {
        std::lock_guard lock(mutex_);
        if (auto connected = peers_.connect(peer); !connected) return connected;
    }
    reporter_.notice("connected to node " + text_of(peer));
    submit(commit::PeerFound{peer});
    return {};
}

void Manager::peer_lost(const NodeLife& peer) {
    Actions actions;
    {
        std::lock_guard lock(mutex_);
        if (const Tid standing = peers_.disconnect(peer.node))
            step(commit::RequestAbort{standing}, actions);
        step(commit::PeerLost{peer}, actions);
    }
    reporter_.notice("lost node " + text_of(peer));
    // Each transaction gets a task of its own, so that a blocked participant delays no other.
    for (auto& [tid, group] : actions.extract_by_transaction()) run_elsewhere(std::move(group));
    run(std::move(actions));
}

void Manager::set_register_reachable(bool is_reachable) {
    std::lock_guard lock(mutex_);
    peers_.set_register_reachable(is_reachable);
}

Manager::Links Manager::links_of(const Tid& tid) {
    std::lock_guard lock(mutex_.of(tid));
    local_.promote(tid);
    if (!table_.is_undecided(tid)) return {};
    const commit::Transaction& transaction = *table_.find(tid);
    std::vector<commit::Report> reports = transaction.known();  // This node's own is the first.
    return {transaction.coordinator(), std::move(reports.front().made)};
}

// A standing transaction has no owner and no deadline. peer_lost() aborts it.
Result<Work> Manager::enter_standing(NodeId client) {
    std::unique_lock lock(mutex_);
    Tid tid = peers_.standing_of(client);
    if (!tid) {
        Actions none;
        tid = tids_->next();
        step(commit::Begin{tid}, none);
        peers_.set_standing(client, tid);
        Branch& branch = table_.branch(tid);
        branch.since = executor_.now();
        branch.client = client;
        branch.is_standing = true;
    }
    lock.unlock();
    return participants_.resources().delayed().enter(tid);
}

}  // namespace cinnabar::node
