// This node's last runs and the LSNs at which they ended. With them a peer checks that the log
// still has all that the peer has heard of (ipc/core/continuity.hpp).
//
// A run is logged when it first meets a node, so a process that restarts again and again because it
// is refused does not push the evidence out of the list. Its end is logged at the next open, also
// by a node without peers, because what is appended later must not count as part of it.
//
// Neither record is forced. The node reports its position only once the run's record is durable, so
// no peer knows of a run that a power failure can erase. Any thread may call any method after
// recover(), without the node's mutex.
#pragma once

#include <atomic>
#include <cstdint>
#include <mutex>
#include <optional>

#include "node/log/node_log.hpp"
#include "node/transport_types.hpp"

namespace cinnabar::node {

class RunHistory {
  public:
    // The log has been opened, and this run has not appended to it yet.
    RunHistory(NodeId self, NodeLog& log);

    // Call it once, when the log's metadata records have been restored.
    void recover();

    const PoolRuns& earlier_runs() const { return earlier_; }

    // Logs this run, unless that has been done. If the log is full, the next call tries again.
    void log_run(uint64_t id);

    // The durable LSN that peers may remember for this run, or 0 if there is none yet.
    Lsn position() const {
        const Lsn durable = log_.durable();
        return durable > run_record_.load(std::memory_order_relaxed) ? durable : Lsn{};
    }

  private:
    bool write(const PoolRuns& runs);

    const NodeId self_;
    NodeLog& log_;
    const Lsn opened_at_;
    PoolRuns earlier_ = {};

    std::mutex mutex_;  // It is taken before the node's.
    std::optional<Lsn> record_;
    std::atomic<Lsn> run_record_ = kNoLsn;  // The record that names this run.
};

}  // namespace cinnabar::node
