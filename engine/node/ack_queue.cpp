#include "node/ack_queue.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"

namespace cinnabar::node {

void AckQueue::add(NodeId to, commit::Message message, Lsn after) {
    CNB_CHECK(std::holds_alternative<commit::Acknowledged>(message), {"type", message.index()});
    std::lock_guard lock(mutex_);
    pending_.push_back({after, to, std::move(message)});
    has_pending_ = true;
    if (std::exchange(is_flush_scheduled_, true)) return;
    executor_.run_at(executor_.now() + kDelay, [this] { flush(); });
}

void AckQueue::send_durable() {
    if (!has_pending_) return;
    std::lock_guard sending(sending_);
    std::vector<Pending> ready;
    {
        std::lock_guard lock(mutex_);
        const Lsn durable = log_.durable();
        std::erase_if(pending_, [&](Pending& ack) {
            if (ack.after.value != 0 && ack.after >= durable) return false;
            ready.push_back(std::move(ack));
            return true;
        });
    }
    for (const Pending& ack : ready) transport_.send(ack.to, ack.message, 0);
    std::lock_guard lock(mutex_);
    has_pending_ = !pending_.empty();
}

void AckQueue::flush() {
    Lsn last;
    {
        std::lock_guard lock(mutex_);
        // An acknowledgement that is added during the force schedules another flush.
        is_flush_scheduled_ = false;
        for (const Pending& ack : pending_) last = std::max(last, ack.after);
    }
    if (last.value == 0 || log_.force(last)) send_durable();
}

}  // namespace cinnabar::node
