// The devices of the scale simulation, as queues in virtual time: cores, a log and etcd.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <map>
#include <queue>
#include <vector>

#include "commit/decision_register.hpp"
#include "verify/commit/scale.hpp"
#include "verify/commit/world.hpp"

namespace cinnabar::cluster {

using Task = std::function<void()>;

inline Time later(Time time, double us) {
    return time + std::chrono::round<Time::duration>(std::chrono::duration<double, std::micro>(us));
}

// Cores that run jobs to their end, in the order of arrival.
class TimedCores {
  public:
    TimedCores(World& world, uint32_t cores);

    void run(double us, Task then);

  private:
    World& world_;
    std::priority_queue<Time, std::vector<Time>, std::greater<>> free_from_;
};

// A log with group commit. One sync runs at a time, and covers all that was appended before it
// began. Each thread that requests a force first takes processor time.
class TimedLog {
  public:
    TimedLog(World& world, TimedCores& cores, const ScaleOptions& options)
        : world_(world), cores_(cores), options_(options) {}

    Lsn append() { return {++appended_}; }
    // A record that was requested before costs nothing.
    void force(Lsn lsn);
    // Runs `then` in an event of its own once the record is durable. It requests no force.
    void when_durable(Lsn lsn, Task then);
    uint64_t requests() const { return requests_; }
    uint64_t syncs() const { return syncs_; }

  private:
    void sync();
    void end_sync(uint64_t covered);

    World& world_;
    TimedCores& cores_;
    const ScaleOptions& options_;
    uint64_t appended_ = 0, requested_ = 0, due_ = 0, durable_ = 0;  // These are LSNs.
    uint64_t requests_ = 0, syncs_ = 0;
    bool is_syncing_ = false;
    std::multimap<uint64_t, Task> waiting_;
};

// The in-memory decision register with the timing of etcd and of its client in a node. A node has
// one request in flight, and the decisions that arrive meanwhile share its next request. Deletions
// travel with decisions, or else after a second. The register applies the operations of all nodes
// one at a time.
class TimedRegister {
  public:
    using Answer = std::function<void(NodeId to, const commit::Message& message)>;

    // With `shared_cores`, a request occupies one of these for all of its time.
    TimedRegister(World& world, const ScaleOptions& options, TimedCores* shared_cores,
                  Answer answer);

    void meet(const NodeLife& node) { (void)register_.meet(node); }
    void send(const NodeLife& from, commit::Message message);
    bool is_empty() const { return !register_.is_owing(); }

  private:
    using Messages = std::vector<commit::Message>;
    struct Client {
        Messages queued;
        bool is_due = false;  // The queue holds a decision, or its deletions have waited enough.
        bool is_in_flight = false;
        bool has_timer = false;
    };

    void request_if_due(const NodeLife& from);
    void complete(const NodeLife& from, const Messages& operations);

    World& world_;
    const ScaleOptions& options_;
    TimedCores* const shared_cores_;
    const Answer answer_;
    TimedCores applier_;
    commit::DecisionRegister register_;
    std::map<NodeId, Client> clients_;
};

}  // namespace cinnabar::cluster
