// detector_work LOCKS WAITERS: one transaction takes so many locks, before and after a scan begins
// to wait for it. The waiters of another node queue after the scan, and the searches run for a
// second.
#include <list>

#include "locks/deadlock_detector.hpp"

namespace cinnabar {
namespace {

class Node final : DeadlockDetector::Host, Executor {
  public:
    // Returns whether the lock was granted at once.
    bool request(uint64_t transaction, Lock lock) {
        const Tid tid{{{1}, 1}, transaction};
        const Lock& kept = locks_.emplace_back(std::move(lock));
        LockQueue::Waiter& waiter =
            waiters_.emplace_back(LockQueue::Waiter{table_, {{}, tid}, kept, &detector_, [] {}});
        if (table_.try_acquire(waiter)) return true;
        table_.enqueue(waiter);
        LockQueue::break_deadlocks(waiter);
        return false;
    }
    void run_for(std::chrono::seconds time) {
        for (const Time end = now_ + time; !timers_.empty() && timers_.begin()->first <= end;) {
            const auto timer = timers_.extract(timers_.begin());
            now_ = timer.key();
            timer.mapped()();
        }
    }
    size_t listed_waits() const { return detector_.waits().size(); }

  private:
    using Time = Clock::time_point;

    CallNeighbours neighbours_of(const Tid&) override {
        return {CallNeighbours::State::active, {NodeId{2}}};
    }
    void note_conflict(const Tid&) override {}
    void note_end_of_wait(const Tid&, const DeadlockDetector::EndedWait&) override {}
    OccupiedThreads threads_of(const Tid&) override { return {}; }
    std::chrono::milliseconds idle_time_of(const Tid&) override { return {}; }
    bool send_probe(NodeId, const LockProbe&) override { return true; }
    uint64_t draw_secret() override { return 0; }
    Time now() const override { return now_; }
    void run_at(Time when, std::function<void()> task) override {
        timers_.emplace(when, std::move(task));
    }

    Time now_ = Time() + std::chrono::hours(1);
    std::multimap<Time, std::function<void()>> timers_;
    LockQueue::Graph graph_;
    LockQueue table_{LockTable::kPatience, graph_};
    DeadlockDetector detector_{{1}, *this, *this};
    std::list<Lock> locks_;
    std::list<LockQueue::Waiter> waiters_;
};

bool run(uint64_t locks, uint64_t waiters) {
    Node node;
    bool is_right = true;
    const auto load = [&](const std::string& prefix) {
        for (uint64_t key = 0; key < locks; ++key)
            is_right &= node.request(1, {prefix + std::to_string(key)});
    };
    load("before ");
    is_right &= !node.request(2, {{"", std::nullopt}, LockMode::shared});
    for (uint64_t waiter = 0; waiter < waiters; ++waiter)
        is_right &= !node.request(3 + waiter, {"waiter " + std::to_string(waiter)});
    node.run_for(std::chrono::seconds(1));
    load("after ");
    return is_right && node.listed_waits() == waiters + 1;
}

}  // namespace
}  // namespace cinnabar

int main(int argc, char** argv) {  // NOLINT(bugprone-exception-escape)
    return argc == 3 && cinnabar::run(std::stoull(argv[1]), std::stoull(argv[2])) ? 0 : 1;
}
