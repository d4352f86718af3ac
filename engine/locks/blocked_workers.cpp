#include "locks/blocked_workers.hpp"

#include <algorithm>
#include <atomic>
#include <utility>

#include "base/memory_shortage.hpp"
#include "locks/deadlock_detector.hpp"

namespace cinnabar {

namespace {

std::atomic<WorkerInspector> worker_inspector = nullptr;

}  // namespace

OwnerKey key_of(const Tid& tid, uint64_t handler) {
    return std::hash<Tid>()(tid) ^ handler;
}

void set_worker_inspector(WorkerInspector inspector) {
    worker_inspector = inspector;
}

BlockedWorkers::Entry::Entry(BlockedWorkers& workers, OwnerKeys owners) : workers_(workers) {
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    const LockQueue::Guard guard = LockQueue::lock();
    workers_.by_thread_[::pthread_self()] = {{.thread = ::pthread_self(), .owners = owners}};
}

BlockedWorkers::Entry::~Entry() {
    const LockQueue::Guard guard = LockQueue::lock();
    workers_.by_thread_.erase(::pthread_self());
}

bool BlockedWorkers::update(pthread_t thread, std::vector<OwnerKey> holders) {
    const auto found = by_thread_.find(thread);
    if (found == by_thread_.end()) return false;
    Listed& listed = found->second;
    if (listed.worker.holders != holders) listed.findings = 0;
    listed.worker.holders = std::move(holders);
    return listed.findings >= 2;
}

void BlockedWorkers::inspect(LockQueue::Guard& guard, const DeadlockDetector& deadlocks) {
    const WorkerInspector inspector = worker_inspector;
    if (inspector == nullptr || by_thread_.empty()) return;
    const Clock::time_point begin = Clock::now();
    if (begin < next_inspection_) return;
    std::vector<BlockedWorker> workers = deadlocks.workers_waiting_for_locks();
    for (const auto& [thread, listed] : by_thread_) workers.push_back(listed.worker);
    next_inspection_ = Clock::time_point::max();
    guard.unlock();
    inspector(workers);
    guard.lock();
    const Clock::time_point end = Clock::now();
    next_inspection_ =
        end + std::max<Clock::duration>(9 * (end - begin), DeadlockDetector::kRepeatInterval / 2);
    for (const BlockedWorker& inspected : workers) {
        const auto found = by_thread_.find(inspected.thread);
        if (found == by_thread_.end()) continue;
        Listed& listed = found->second;
        const bool is_same_wait =
            listed.worker.owners == inspected.owners && listed.worker.holders == inspected.holders;
        listed.findings = is_same_wait && inspected.is_deadlocked ? listed.findings + 1 : 0;
    }
}

}  // namespace cinnabar
