// Servers in processes of their own, and a coordinator in this one that runs workloads on them.
// Throws Error.
#pragma once

#include <deque>
#include <optional>
#include <string>
#include <vector>

#include "force/stop.hpp"
#include "nodes/actor.hpp"
#include "nodes/process.hpp"

namespace cinnabar::bench {

struct Workload {
    Method method = &Stub::Empty;  // The calls of Empty belong to no transaction.
    uint32_t servers = 1;
    bool writes_at_coordinator = false;
    // All transactions make their calls before the timed interval, which has only the commits.
    bool times_only_commits = false;
};

// What one run of a workload took. An operation is a transaction, or its calls alone.
struct Sample {
    double per_s = 0;
    double commit_p50_us = 0;
    double cpu_us = 0, messages = 0, forces = 0;  // at all nodes, for each operation
};

class Rig {
  public:
    static constexpr uint32_t kServerCount = 4;

    // Creates the folder for its pools. With `etcd`, all its nodes decide there.
    Rig(std::string folder, std::optional<EtcdOptions> etcd, const StopBySignal& stop,
        Link link = {});

    const Link& link() const { return link_; }
    const MediumInfo& medium() { return owner_->node().log()->medium(); }
    // Each client is a thread that runs so many operations. The nodes are idle at return.
    Sample run(const Workload& workload, uint32_t clients, uint32_t operations);
    // Another coordinator has two servers prepare, and gets this signal. Returns the time until
    // both servers have finished the transaction. It needs etcd.
    double blocked_ms(int signal);

  private:
    // Returns the transaction, which is ready to commit, or nothing if the workload has none.
    std::optional<Transaction> call_servers(const Workload& workload);
    stage::Counted settle(uint32_t servers);
    std::vector<std::string> words_of(const char* role, uint32_t id) const;

    const std::string folder_;
    const std::optional<EtcdOptions> etcd_;
    const Link link_;
    const StopBySignal& stop_;
    std::deque<ActorProcess> servers_;
    std::vector<std::string> addresses_;
    std::optional<Actor> owner_;
    uint32_t last_id_ = kServerCount + 1;
};

}  // namespace cinnabar::bench
