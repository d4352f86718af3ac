#include "node/remote/ack_queue.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"

namespace cinnabar::node {

namespace {

bool may_leave(Lsn after, Lsn durable) {
    return after.value == 0 || after < durable;
}

}  // namespace

void AckQueue::add(NodeId to, const commit::Message& message, Lsn after) {
    const std::lock_guard lock(mutex_);
    first_after_ = std::min(first_after_.load(), after);
    queue(to, message, after);
}

void AckQueue::add_unhurried(NodeId to, const commit::Message& message) {
    const std::lock_guard lock(mutex_);
    queue(to, message, Lsn{});
}

void AckQueue::queue(NodeId to, const commit::Message& message, Lsn after) {
    CNB_CHECK(std::holds_alternative<commit::Acknowledged>(message), {"type", message.index()});
    if (pending_.empty()) due_ = executor_.now() + kDelay;
    pending_.push_back({after, to, std::get<commit::Acknowledged>(message)});
    if (std::exchange(is_flush_scheduled_, true)) return;
    executor_.run_at(due_, [this] { on_timer(); });
}

// On a busy disk, a force for the newest acknowledgements would only delay the next votes.
void AckQueue::on_timer() {
    std::unique_lock lock(mutex_);
    if (!pending_.empty() && executor_.now() < due_)
        return executor_.run_at(due_, [this] { on_timer(); });
    lock.unlock();
    flush();
}

void AckQueue::send_durable() {
    const Lsn first = first_after_;
    if (first == kNone || !may_leave(first, log_.durable())) return;
    const std::lock_guard sending(sending_);
    std::unique_lock lock(mutex_);
    const Lsn durable = log_.durable();
    ready_.clear();
    Lsn left = kNone;
    std::erase_if(pending_, [&](const Pending& ack) {
        if (may_leave(ack.after, durable)) return ready_.push_back(ack), true;
        left = std::min(left, ack.after);
        return false;
    });
    if (first.value != 0 && left != kNone) due_ = executor_.now() + kDelay;
    first_after_ = left;
    lock.unlock();
    for (const Pending& ack : ready_) transport_.send(ack.to, ack.message, 0);
}

void AckQueue::flush() {
    Lsn last;
    {
        std::lock_guard lock(mutex_);
        // An acknowledgement that is added during the force schedules another flush.
        is_flush_scheduled_ = false;
        for (const Pending& ack : pending_) {
            last = std::max(last, ack.after);
            first_after_ = std::min(first_after_.load(), ack.after);
        }
    }
    if (last.value == 0 || log_.force(last)) send_durable();
    const std::lock_guard another_thread_has_sent_its_own(sending_);
}

}  // namespace cinnabar::node
