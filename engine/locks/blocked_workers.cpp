#include "locks/blocked_workers.hpp"

#include <atomic>
#include <utility>

#include "base/memory_shortage.hpp"
#include "locks/deadlock_detector.hpp"

namespace cinnabar {

namespace {

std::atomic<WorkerInspector> worker_inspector = nullptr;

}  // namespace

HandlerKey key_of_handler(const Tid& tid, uint64_t call) {
    return std::hash<Tid>()(tid) ^ call;
}

void set_worker_inspector(WorkerInspector inspector) {
    worker_inspector = inspector;
}

BlockedWorkers::Entry::Entry(BlockedWorkers& workers, HandlerKey handler) : workers_(workers) {
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    const LockQueue::Guard guard = LockQueue::lock();
    workers_.by_thread_[::pthread_self()] = {.thread = ::pthread_self(), .handler = handler};
}

BlockedWorkers::Entry::~Entry() {
    const LockQueue::Guard guard = LockQueue::lock();
    workers_.by_thread_.erase(::pthread_self());
}

bool BlockedWorkers::update(pthread_t thread, std::vector<HandlerKey> holders,
                            std::chrono::milliseconds stalled) {
    const auto listed = by_thread_.find(thread);
    if (listed == by_thread_.end()) return false;
    BlockedWorker& worker = listed->second;
    if (worker.holders != holders) worker.is_deadlocked = false;
    worker.holders = std::move(holders);
    worker.stalled = stalled;
    return worker.is_deadlocked;
}

void BlockedWorkers::inspect(LockQueue::Guard& guard, Clock::time_point now) {
    const WorkerInspector inspector = worker_inspector;
    if (inspector == nullptr || by_thread_.empty() ||
        now < inspected_at_ + DeadlockDetector::kRepeatInterval / 2)
        return;
    inspected_at_ = now;
    std::vector<BlockedWorker> workers;
    workers.reserve(by_thread_.size());
    for (const auto& [thread, worker] : by_thread_) workers.push_back(worker);
    guard.unlock();
    inspector(workers);
    guard.lock();
    for (const BlockedWorker& inspected : workers) {
        const auto listed = by_thread_.find(inspected.thread);
        if (listed != by_thread_.end() && listed->second.handler == inspected.handler &&
            listed->second.holders == inspected.holders)
            listed->second.is_deadlocked = inspected.is_deadlocked;
    }
}

}  // namespace cinnabar
