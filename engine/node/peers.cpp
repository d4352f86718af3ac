// What other nodes bring: calls, replies, messages, and that they are found or lost.
#include <map>
#include <utility>

#include "node/manager.hpp"

namespace cinnabar::node {

Result<Call> Manager::make_call(const Tid& tid, const NodeLife& callee, bool can_coordinate) {
    Duties duties;
    std::lock_guard lock(mutex_);
    const Answer answer = step(commit::MakeCall{tid, callee, can_coordinate}, duties);
    if (answer.refusal) return fail(refusal_of(tid, *answer.refusal));
    return Call{answer.tag, time_left(tid), key_of(tid)};
}

// Drawn where it began, when it is first needed.
uint64_t Manager::key_of(const Tid& tid) {
    uint64_t& key = branches_.at(tid).key;
    if (key == 0 && tid.birth == life_) key = transport_.draw_key();
    return key;
}

bool Manager::has_called(const Tid& tid, NodeId node) {
    std::lock_guard lock(mutex_);
    const commit::Transaction* transaction = find(tid);
    return transaction != nullptr && transaction->has_called(node);
}

std::chrono::milliseconds Manager::time_left(const Tid& tid) const {
    const auto left = branches_.at(tid).deadline - executor_.now();
    return std::chrono::duration_cast<std::chrono::milliseconds>(left);
}

// Where it is known already, the first word of it holds.
void Manager::take_deadline(const Tid& tid, std::chrono::milliseconds time_left) {
    const auto branch = branches_.find(tid);
    if (branch == branches_.end() || branch->second.deadline != Time::max()) return;
    const Time now = executor_.now();
    if (!branch->second.since) branch->second.since = now;
    branch->second.deadline = now + time_left;
    look_at(branch->second.deadline);
}

void Manager::call_returned(const commit::CallTag& call,
                            const std::optional<commit::ReplyTag>& reply, Services called) {
    bring(commit::CallReturned{call.tid, call.callee, call.number, reply}, called);
}

// The handler itself is no service: those that it uses enter the transaction.
Result<void> Manager::admit(const Call& call) {
    Duties duties;
    const NodeId client = call.tag.caller.node;
    std::unique_lock lock(mutex_);
    const bool is_new = find(call.tag.tid) == nullptr;
    if (is_new && on_record_.contains(call.tag.tid))
        return fail(refusal_of(call.tag.tid, commit::Refusal::ending));
    if (auto welcome = is_new ? check_newcomer(client) : Result<void>{}; !welcome) {
        const Refused why = is_draining_ ? Refused::draining : Refused::limit;
        lock.unlock();
        return refuse(why, welcome.error().code, welcome.error().message);
    }
    // Of an earlier life the protocol refuses all calls.
    if (!is_new && branches_.at(call.tag.tid).since && call.key != key_of(call.tag.tid)) {
        lock.unlock();
        return refuse(Refused::stranger, Errc::permission,
                      "node " + text_of(client) + " calls for transaction " +
                          text_of(call.tag.tid) + ", in which nobody has called it");
    }
    const Answer answer = step(commit::CallArrived{call.tag, {}, ServiceClass::stateless}, duties);
    leave_to_others(std::move(duties));
    if (answer.refusal) return fail(refusal_of(call.tag.tid, *answer.refusal));
    if (is_new) {
        Branch& branch = branches_.at(call.tag.tid);
        branch.client = client;
        branch.key = call.key;
        ++open_by_client_[client];
    }
    take_deadline(call.tag.tid, call.time_left);
    return {};
}

void Manager::leave(const commit::CallTag& call, EarlyVote early, Services called) {
    bring(commit::HandlerLeft{call, {}, early}, called);
}

void Manager::receive(const NodeLife& from, const commit::Message& message, Services called,
                      uint64_t proof) {
    Duties duties;
    {
        std::unique_lock lock(mutex_);
        count(message);
        const Tid& tid = subject_of(message);
        // Where a coordinator is named, names say who may speak.
        const bool is_insider = is_undecided(tid) && !find(tid)->coordinator() &&
                                proof == transport_.proof_of(key_of(tid), from.node);
        if (step(commit::Received{from, message, is_insider}, duties).refusal ==
            commit::Refusal::stranger) {
            lock.unlock();
            refuse(Refused::stranger, Errc::permission,
                   "it is not for node " + text_of(from.node) + " to say '" +
                       std::string(commit::kMessageNames[message.index()]) + "' of transaction " +
                       text_of(tid));
            return;
        }
        if (const auto* handed = std::get_if<commit::HandedOver>(&message))
            take_deadline(handed->tid, handed->time_left);
    }
    carry_out(std::move(duties), called);
}

void Manager::undelivered(NodeId to, const commit::Message& message) {
    if (std::holds_alternative<commit::Prepare>(message) ||
        std::holds_alternative<commit::Inquiry>(message))
        bring(commit::Unreached{subject_of(message), to}, Services::elsewhere);
}

Result<void> Manager::peer_found(const NodeLife& peer) {
    {
        std::lock_guard lock(mutex_);
        Peer& known = peers_[peer.node.value];
        if (peer.incarnation < known.last_life)
            return fail(Errc::invalid_argument,
                        "node " + text_of(peer.node) + " lives its life " +
                            std::to_string(peer.incarnation) + " and was here in life " +
                            std::to_string(known.last_life) +
                            " before: its pool is a copy; open it as restored");
        known.last_life = peer.incarnation;
        known.is_here = true;
    }
    notice("met node " + text_of(peer));
    bring(commit::PeerFound{peer});
    return {};
}

bool Manager::can_reach(NodeId node) const {
    const auto known = peers_.find(node.value);
    return known != peers_.end() && known->second.is_here;
}

void Manager::peer_lost(const NodeLife& peer) {
    Duties duties;
    {
        std::lock_guard lock(mutex_);
        if (const Tid standing = std::exchange(peers_[peer.node.value].standing, {}))
            step(commit::RequestAbort{standing}, duties);
        if (peer.node.has_log())
            peers_[peer.node.value].is_here = false;
        else
            peers_.erase(peer.node.value);  // it never comes back
        step(commit::PeerLost{peer}, duties);
    }
    notice("lost node " + text_of(peer));
    // For each transaction by itself: a service that blocks holds up no other.
    std::map<Tid, Duties> apart;
    for (Duties::Ask& one : duties.asks) apart[one.tid].asks.push_back(one);
    for (Duties::Tell& one : duties.tells) apart[one.tid].tells.push_back(one);
    for (Duties::Finish& one : duties.finishes) apart[one.tid].finishes.push_back(one);
    duties.asks.clear(), duties.tells.clear(), duties.finishes.clear();
    for (auto& [tid, one] : apart) {
        one.after = duties.after;
        leave_to_others(std::move(one));
    }
    carry_out(std::move(duties));
}

}  // namespace cinnabar::node
