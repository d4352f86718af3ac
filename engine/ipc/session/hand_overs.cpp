#include "ipc/session/hand_overs.hpp"

#include <chrono>

#include "base/program_signals.hpp"

namespace cinnabar::ipc {

namespace {

constexpr std::chrono::seconds kConfirmationTime{5};
// A transaction that has ended is not confirmed any more, so the wait looks for that too.
constexpr std::chrono::milliseconds kEndPollInterval{5};

Result<void> check_coordinator(NodeId coordinator, const Peers& peers) {
    const auto peer = peers.find(coordinator);
    const std::string name = "the coordinator, node " + text_of(coordinator);
    if (!peer) return fail(Errc::unavailable, name + ", cannot be reached");
    if (!peer->knows_hand_over)
        return fail(Errc::invalid_argument, name + ", does not support hand-overs: upgrade it");
    return {};
}

}  // namespace

Result<void> HandOvers::run(node::Manager& manager, const Peers& peers, Transaction& transaction,
                            const std::string& address) {
    const auto heir = peers.find(address);
    if (!heir)
        return fail(Errc::unavailable,
                    "no node answers at " + address + peers.last_failure(address));
    if (!heir->takes_over)
        return fail(Errc::invalid_argument,
                    "the node at '" + address +
                        "' takes no transactions: set GrpcOptions::on_handed_over there");
    if (peers.is_draining(heir->life.node))
        return fail(Errc::unavailable, "the node at '" + address + "' is draining");
    const Tid tid = transaction.tid();
    const auto [coordinator, callees] = manager.remote().links_of(tid);
    std::set<NodeId> awaited = {heir->life.node};
    if (coordinator && coordinator != manager.life()) {
        if (auto usable = check_coordinator(coordinator.node, peers); !usable) return usable;
        awaited.insert(coordinator.node);
        for (const commit::Edge& callee : callees) awaited.insert(callee.node.node);
    }
    {
        const std::lock_guard lock(mutex_);
        unconfirmed_[tid] = std::move(awaited);
    }
    auto done = manager.hand_over(transaction, heir->life).and_then([&] {
        return await_confirmations(manager, tid);
    });
    const std::lock_guard lock(mutex_);
    unconfirmed_.erase(tid);
    return done;
}

Result<void> HandOvers::await_confirmations(node::Manager& manager, const Tid& tid) {
    const auto until = std::chrono::steady_clock::now() + kConfirmationTime;
    while (manager.remote().links_of(tid).coordinator) {
        std::unique_lock lock(mutex_);
        if (changed_.wait_for(lock, kEndPollInterval, [&] { return unconfirmed_[tid].empty(); }))
            break;
        if (std::chrono::steady_clock::now() >= until)
            return fail(Errc::timed_out,
                        "transaction " + text_of(tid) + " was handed over, but node " +
                            text_of(*unconfirmed_[tid].begin()) +
                            " has not confirmed that: keep this process running until it ends");
    }
    return {};
}

void HandOvers::on_message(NodeId from, const commit::Message& message) {
    const auto* answer = std::get_if<commit::Unanswered>(&message);
    if (answer == nullptr || answer->answer != commit::Answer::detached) return;
    const std::lock_guard lock(mutex_);
    if (const auto found = unconfirmed_.find(answer->tid); found != unconfirmed_.end())
        found->second.erase(from);
    changed_.notify_all();
}

void HandOvers::receive(const std::function<void()>& callback) {
    std::unique_lock lock(mutex_);
    if (is_closed_) return;
    ++running_callbacks_;
    lock.unlock();
    const ProgramSignals for_its_children;
    callback();
    lock.lock();
    --running_callbacks_;
    changed_.notify_all();
}

void HandOvers::close() {
    std::unique_lock lock(mutex_);
    is_closed_ = true;
    changed_.wait(lock, [this] { return running_callbacks_ == 0; });
}

}  // namespace cinnabar::ipc
