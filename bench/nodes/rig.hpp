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
    uint32_t servers = 1;          // With 0, the transaction writes at the coordinator.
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

    Rig(const std::string& folder, const StopBySignal& stop);

    const MediumInfo& medium() { return owner_->node().log()->medium(); }
    // Each client is a thread that runs so many operations. The nodes are idle at return.
    Sample run(const Workload& workload, uint32_t clients, uint32_t operations);

  private:
    // Returns the time of the commit.
    double operate(const Workload& workload);
    stage::Counted settle(uint32_t servers);

    const StopBySignal& stop_;
    std::deque<ActorProcess> servers_;
    std::vector<std::string> addresses_;
    std::optional<Actor> owner_;
};

}  // namespace cinnabar::bench
