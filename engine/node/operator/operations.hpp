// What operators see of a node (status.cpp) and do to it (operators.cpp), as documented in Node.
// Any thread may call any method, without the node's mutex.
#pragma once

#include <chrono>
#include <string>
#include <vector>

#include "locks/deadlock_detector.hpp"
#include "node/driver.hpp"
#include "node/operator/call_stats.hpp"
#include "node/remote/known_pools.hpp"
#include "node/remote/peer_table.hpp"
#include "wait/waits.hpp"

namespace cinnabar::node {

class Operations {
  public:
    Operations(Driver& driver, const PeerTable& peers, KnownPools& known_pools,
               const DeadlockDetector& deadlocks, const Sharded<CallStats>& call_stats)
        : to_(driver.targets()),
          driver_(driver),
          peers_(peers),
          known_pools_(known_pools),
          deadlocks_(deadlocks),
          call_stats_(call_stats) {}

    // A change that goes to a decision register is sent, but is not yet durable at return.
    std::vector<TransactionStatus> transactions();
    NodeCounters counters();
    Result<void> drain(std::chrono::milliseconds time, const detail::Waits& waits);
    Result<PendingWait> drain(std::chrono::milliseconds time, detail::Waits& waits,
                              detail::SteppedWait::Done done);
    Result<void> resolve(const Tid& tid, Outcome outcome, const std::string& reason = {});
    Result<void> forget(const Tid& tid);
    Result<void> write_off(NodeId node);
    Result<void> remove_service(const std::string& name);

  private:
    // Starts draining. Errors: timed_out (transactions are left).
    Result<void> try_drain();
    void drain_until(const std::shared_ptr<detail::SteppedWait>& wait, Time end);
    Result<void> decide(const Tid& tid, const commit::Event& decision, const std::string& reason);

    const Stepper::Targets& to_;
    Driver& driver_;
    const PeerTable& peers_;
    KnownPools& known_pools_;
    const DeadlockDetector& deadlocks_;
    const Sharded<CallStats>& call_stats_;
    const Time opened_ = to_.executor.now();
};

}  // namespace cinnabar::node
