#include "node/ack_queue.hpp"

#include <algorithm>

#include "base/check.hpp"

namespace cinnabar::node {

void AckQueue::add(NodeId to, commit::Message message, Lsn after) {
    CNB_CHECK(std::holds_alternative<commit::Acknowledged>(message), {"type", message.index()});
    CNB_CHECK(after.value != 0);
    std::lock_guard lock(mutex_);
    if (pending_.empty()) executor_.run_at(executor_.now() + kDelay, [this] { flush(); });
    pending_.emplace_back(to, std::move(message));
    last_record_ = std::max(last_record_, after);
}

void AckQueue::flush() {
    std::lock_guard flushing(flushing_);
    std::unique_lock lock(mutex_);
    const auto acks = std::exchange(pending_, {});
    const Lsn last_record = std::exchange(last_record_, {});
    lock.unlock();
    if (acks.empty() || !log_.force(last_record)) return;
    for (const auto& [to, message] : acks) transport_.send(to, message, 0);
}

}  // namespace cinnabar::node
