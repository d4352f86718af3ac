#include "node/commit_queue.hpp"

#include <algorithm>
#include <string>
#include <utility>

#include "base/check.hpp"
#include "base/program_signals.hpp"
#include "cinnabar/node.hpp"
#include "wait/blocking.hpp"

namespace cinnabar::node {

namespace {

// The queue that this thread serves, while it runs a completion.
thread_local CommitQueue* served_queue = nullptr;

}  // namespace

Result<void> CommitQueue::enter() {
    const std::lock_guard lock(mutex_);
    if (is_closed_) return fail(Errc::failed, "the node is closing");
    if (in_flight_ == kCommitsInFlightMax)
        return fail(Errc::over_limit, std::to_string(kCommitsInFlightMax) +
                                          " commits are in flight: wait for one to complete");
    ++in_flight_;
    return {};
}

void CommitQueue::leave() {
    const std::lock_guard lock(mutex_);
    CNB_CHECK(in_flight_ > 0);
    --in_flight_;
}

void CommitQueue::add(Lsn record, std::function<void()> complete) {
    const std::lock_guard lock(mutex_);
    queue_.push_back(std::move(complete));
    last_ = std::max(last_, record);
    if (!std::exchange(is_served_, true)) start_server();
}

void CommitQueue::close() {
    std::unique_lock lock(mutex_);
    is_closed_ = true;
    is_idle_.wait(lock, [this] { return tasks_ == 0; });
}

void CommitQueue::start_server() {
    ++tasks_;
    executor_.run_soon([this] { serve(); });
}

void CommitQueue::serve() {
    const ProgramSignals::Batch until_idle;
    const BlockingHook outer = std::exchange(before_blocking, [] {
        if (CommitQueue* const queue = std::exchange(served_queue, nullptr)) {
            const std::lock_guard lock(queue->mutex_);
            queue->start_server();
        }
    });
    std::unique_lock lock(mutex_);
    bool is_server = true;
    while (is_server && !queue_.empty()) {
        if (forced_ == 0) {
            forced_ = queue_.size();
            const Lsn last = last_;
            lock.unlock();
            (void)log_.force(last);  // Each completion finds out for itself.
            lock.lock();
        }
        --forced_;
        std::function<void()> complete = std::move(queue_.front());
        queue_.pop_front();
        lock.unlock();
        served_queue = this;
        std::exchange(complete, nullptr)();
        is_server = std::exchange(served_queue, nullptr) != nullptr;
        lock.lock();
    }
    if (is_server) is_served_ = false;
    before_blocking = outer;
    if (--tasks_ == 0) is_idle_.notify_all();
}

}  // namespace cinnabar::node
