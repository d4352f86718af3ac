// What a node grants those who call it: how much each may have, what is held for as long as one is
// there, and that nothing new begins when the node is about to close.
#include <thread>
#include <utility>

#include "node/manager.hpp"

namespace cinnabar::node {

// Under the lock.
Result<void> Manager::check_newcomer(NodeId client) const {
    if (is_draining_)
        return fail(Errc::unavailable, "node " + text_of(life_.node) +
                                           " drains, and takes no new transactions: call another");
    const uint64_t most = options_.limits.transactions;
    const auto open = open_by_client_.find(client);
    if (most != 0 && open != open_by_client_.end() && open->second >= most)
        return fail(Errc::over_limit, "client " + text_of(client) + " has " + std::to_string(most) +
                                          " transactions open at node " + text_of(life_.node) +
                                          ", the limit: end one first");
    return {};
}

NodeId Manager::client_of(const Tid& tid) {
    std::lock_guard lock(mutex_);
    return branches_.at(tid).client;
}

// Nobody owns it, and it has no deadline: peer_lost() aborts it.
Result<Work> Manager::enter_standing(NodeId client) {
    std::unique_lock lock(mutex_);
    Tid& standing = peers_.at(client.value).standing;
    if (!standing) {
        Duties none;
        standing = step(commit::Begin{}, none).begun;
        Branch& branch = branches_.at(standing);
        branch.since = executor_.now();
        branch.client = client;
        branch.is_standing = true;
    }
    const Tid tid = standing;
    lock.unlock();
    return trail_.delayed().enter(tid);
}

Result<void> Manager::drain(std::chrono::milliseconds time) {
    constexpr std::chrono::milliseconds kLook{5};
    if (std::unique_lock lock(mutex_); !std::exchange(is_draining_, true)) {
        lock.unlock();
        notice("draining: no new transactions are taken");
    }
    transport_.drains();
    for (const Time began = executor_.now();; std::this_thread::sleep_for(kLook)) {
        std::lock_guard lock(mutex_);
        size_t left = machine_->transactions().size();
        for (const auto& [node, peer] : peers_) left -= find(peer.standing) != nullptr;
        if (left == 0) break;
        if (std::chrono::duration_cast<std::chrono::milliseconds>(executor_.now() - began) >= time)
            return fail(Errc::timed_out, "node " + text_of(life_.node) +
                                             " drains, and has transactions left: " +
                                             std::to_string(left) + "; list them to see why");
    }
    force_acknowledgements();
    return {};
}

// Who is refused may try again at once, and for ever: of each kind ten a second are told.
tl::unexpected<Error> Manager::refuse(Refused why, Errc code, const std::string& what) {
    constexpr uint32_t kToldMax = 10;
    {
        std::lock_guard lock(mutex_);
        Refusals& refusals = refusals_[static_cast<size_t>(why)];
        ++refusals.count;
        if (const Time now = executor_.now(); now >= refusals.until) {
            refusals.until = now + std::chrono::seconds(1);
            refusals.told = 0;
        }
        if (refusals.told++ >= kToldMax) return fail(code, what);
    }
    notice("refused: " + what);
    return fail(code, what);
}

void Manager::notice(const std::string& what) const {
    if (options_.on_notice) options_.on_notice(what);
}

}  // namespace cinnabar::node
