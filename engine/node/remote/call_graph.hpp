// Shows the deadlock detector where a node's transactions have spread, and sends its probes.
//
// It owns nothing, and promotes no transaction. Any thread may call it, without the node's mutex.
#pragma once

#include "locks/deadlock_detector.hpp"
#include "node/remote/peer_table.hpp"
#include "node/stepper.hpp"

namespace cinnabar::node {

class CallGraph final : public DeadlockDetector::Host {
  public:
    CallGraph(const Stepper::Targets& to, const PeerTable& peers) : to_(to), peers_(peers) {}

    CallNeighbours neighbours_of(const Tid& tid) override;
    void note_conflict(const Tid& tid) override;
    void note_end_of_wait(const Tid& tid, const DeadlockDetector::EndedWait& wait) override;
    OccupiedThreads threads_of(const Tid& tid) override;
    std::chrono::milliseconds idle_time_of(const Tid& tid) override;
    bool send_probe(NodeId to, const LockProbe& probe) override {
        return to_.transport.send_probe(to, probe);
    }
    uint64_t draw_secret() override { return to_.transport.draw_key(); }

  private:
    bool runs_programs_code(const Branch& branch) const;
    bool is_opaque(const Branch& branch, const commit::Transaction& transaction) const;

    const Stepper::Targets& to_;
    const PeerTable& peers_;
};

}  // namespace cinnabar::node
