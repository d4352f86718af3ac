// Nodes with the real lock queues and deadlock detectors, in one thread and on a simulated clock.
// Calls and outcomes are modelled. The cluster keeps its own global waits-for graph.
#pragma once

#include <gtest/gtest.h>

#include <array>
#include <list>
#include <random>
#include <set>

#include "locks/deadlock_detector.hpp"

namespace cinnabar::locks_test {

using std::chrono::microseconds;
using Time = Executor::Clock::time_point;

struct Conditions {
    bool repeats_searches = true;
    bool loses_probes = false;
    bool has_old_node = false;  // Node 1 neither sends nor receives probes.
    bool has_failures = false;  // Nodes restart, and sessions are lost.
};

// One request of a transaction, which is a lock once it is granted.
struct Access {
    TransactionAge age;
    uint64_t node = 0;
    size_t table = 0;
    Lock lock;
    std::function<void(const Result<void>&)> on_verdict;
    std::unique_ptr<LockQueue::Waiter> waiter = {};
    enum class State : uint8_t { waiting, granted, over } state = State::waiting;
    bool has_waited = false;

    bool conflicts_with(const Access& other) const {
        return age.tid != other.age.tid && node == other.node && table == other.table &&
               conflict(lock.mode, other.lock.mode) && lock.keys.begin < other.lock.keys.end &&
               other.lock.keys.begin < lock.keys.end;
    }
};

class Cluster {
  public:
    static constexpr uint64_t kNodes = 4;

    Cluster(uint64_t seed, Conditions conditions) : random_(seed), conditions_(conditions) {
        for (uint64_t id = 1; id <= kNodes; ++id) nodes_.try_emplace(id, *this, id);
    }

    uint64_t below(uint64_t end) { return random_() % end; }
    void after(microseconds time, std::function<void()> event) {
        events_.emplace(now_ + time, std::move(event));
    }
    void after_a_message(std::function<void()> event) {
        after(microseconds(below(below(10) == 0 ? 3000 : 200)), std::move(event));
    }
    // Returns whether all events have run.
    bool run_for(microseconds time) {
        for (const Time end = now_ + time; !events_.empty() && events_.begin()->first <= end;) {
            const auto event = events_.extract(events_.begin());
            now_ = event.key();
            event.mapped()();
        }
        return events_.empty();
    }

    CallNeighbours& branch(uint64_t node, const Tid& tid) {
        const CallNeighbours active{CallNeighbours::State::active};
        return nodes_.at(node).branches.try_emplace(tid, active).first->second;
    }
    void acquire(Access wanted) {
        const auto access = accesses_.emplace_back(std::make_shared<Access>(std::move(wanted)));
        SimulatedNode& node = nodes_.at(access->node);
        LockQueue& table = node.tables.at(access->table);
        const auto wake = [this, weak = std::weak_ptr(access)] { on_wake(weak.lock()); };
        access->waiter = std::make_unique<LockQueue::Waiter>(
            LockQueue::Waiter{table, access->age, access->lock, node.detector.get(), wake});
        if (table.covers({access->age.tid}, access->lock) || table.try_acquire(*access->waiter)) {
            access->waiter->verdict.emplace();
            return wake();
        }
        access->has_waited = true;
        table.enqueue(*access->waiter);
        note_cycles();
        LockQueue::break_deadlocks(*access->waiter);
    }
    void release(uint64_t node, const Tid& tid) {
        const auto is_own = [&](const auto& one) {
            return one->node == node && one->age.tid == tid;
        };
        for (const auto& access : accesses_)
            if (is_own(access)) access->state = Access::State::over;
        nodes_.at(node).branches.erase(tid);
        for (LockQueue& table : nodes_.at(node).tables) table.release(tid);
        accesses_.remove_if(is_own);
    }
    // No request waits at the node.
    void restart(uint64_t node) { nodes_.at(node).start(); }
    void deliver(uint64_t from, uint64_t to, const LockProbe& probe) {
        nodes_.at(to).detector->receive({from}, probe);
    }

    bool was_in_cycle(const Tid& tid) const { return in_cycles_.contains(tid); }
    size_t probes() const { return probes_; }

  private:
    struct SimulatedNode final : DeadlockDetector::Host, Executor {
        SimulatedNode(Cluster& all, uint64_t number) : cluster(all), id(number) { start(); }

        void start() { detector = std::make_shared<DeadlockDetector>(NodeId{id}, *this, *this); }
        CallNeighbours neighbours_of(const Tid& tid) override {
            return branches.contains(tid) ? branches.at(tid) : CallNeighbours();
        }
        void note_conflict(const Tid& tid) override {
            if (branches.contains(tid)) branches.at(tid).has_conflicts = true;
        }
        void note_end_of_wait(const Tid& tid, const DeadlockDetector::EndedWait& wait) override {
            note_conflict(tid);
            cluster.ended_wait_.emplace(tid, wait.is_granted);
        }
        OccupiedThreads threads_of(const Tid&) override { return {}; }
        std::chrono::milliseconds idle_time_of(const Tid&) override { return {}; }
        bool send_probe(NodeId to, const LockProbe& probe) override {
            return cluster.send(id, to.value, probe);
        }
        uint64_t draw_secret() override { return cluster.random_(); }
        Time now() const override { return cluster.now_; }
        void run_at(Time when, std::function<void()> task) override {
            if (cluster.conditions_.repeats_searches ||
                when < now() + DeadlockDetector::kRepeatInterval)
                cluster.events_.emplace(when, [task, incarnation = std::weak_ptr(detector)] {
                    if (!incarnation.expired()) task();
                });
        }

        Cluster& cluster;
        const uint64_t id;
        LockQueue::Graph graph;
        std::array<LockQueue, 2> tables = {LockQueue(LockTable::kPatience, graph),
                                           LockQueue(LockTable::kPatience, graph)};
        std::map<Tid, CallNeighbours> branches;
        std::shared_ptr<DeadlockDetector> detector;
    };

    bool send(uint64_t from, uint64_t to, const LockProbe& probe) {
        if (conditions_.has_old_node && (from == 1 || to == 1)) return false;
        EXPECT_LE(probe.path.size(), LockProbe::kStepsMax);
        ++probes_;
        for (uint64_t copies = conditions_.loses_probes && below(8) == 0 ? below(3) : 1; copies > 0;
             --copies)
            after_a_message([this, from, to, probe] { deliver(from, to, probe); });
        return true;
    }
    void on_wake(const std::shared_ptr<Access>& access) {
        const auto ended_wait = std::exchange(ended_wait_, std::nullopt);
        if (access->state == Access::State::over) return;
        const std::optional<Result<void>>& verdict = access->waiter->verdict;
        if (verdict && access->has_waited) {
            EXPECT_EQ(ended_wait, std::pair(access->age.tid, verdict->has_value()));
        }
        if (!verdict) return after({}, [access] { LockQueue::break_deadlocks(*access->waiter); });
        access->state = *verdict ? Access::State::granted : Access::State::over;
        access->on_verdict(*verdict);
        note_cycles();
    }
    // The list of accesses has the order of their arrival.
    void note_cycles() {
        std::map<Tid, std::set<Tid>> edges;
        for (const auto& request : accesses_) {
            if (request->state != Access::State::waiting) continue;
            bool is_earlier = !request->waiter->skips_queue;
            for (const auto& other : accesses_) {
                is_earlier = is_earlier && other != request;
                if ((other->state == Access::State::granted ||
                     (other->state == Access::State::waiting && is_earlier)) &&
                    request->conflicts_with(*other))
                    edges[request->age.tid].insert(other->age.tid);
            }
        }
        for (const auto& [middle, ends] : edges)
            for (auto& [start, reached] : edges)
                if (start != middle && reached.contains(middle))
                    reached.insert(ends.begin(), ends.end());
        for (const auto& [start, reached] : edges)
            if (reached.contains(start)) in_cycles_.insert(start);
    }

    std::mt19937_64 random_;
    const Conditions conditions_;
    Time now_ = Time() + std::chrono::hours(1);
    std::multimap<Time, std::function<void()>> events_;
    std::map<uint64_t, SimulatedNode> nodes_;
    std::list<std::shared_ptr<Access>> accesses_;
    std::set<Tid> in_cycles_;
    std::optional<std::pair<Tid, bool>> ended_wait_;  // The last report that a detector has made.
    size_t probes_ = 0;
};

}  // namespace cinnabar::locks_test
