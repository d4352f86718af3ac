// Further participants of the simulated nodes, with their work and their oracle. Each job of a
// transaction does this work before that on the ledger.
#pragma once

#include <functional>
#include <vector>

#include "node/manager.hpp"

namespace cinnabar::cluster {

class Member;

class Workload {
  public:
    Workload() = default;
    Workload(const Workload&) = delete;
    virtual ~Workload() = default;

    // Returns the participants of the member's next incarnation. Those of the last may go.
    virtual std::vector<Service*> make_participants(Member& member) = 0;
    // The member has recovered, and is up.
    virtual void on_start(Member& member) = 0;
    // It may wait for locks and forces. It calls `done` once, unless the member dies.
    virtual void work(Member& member, const Tid& tid, std::function<void()> done) = 0;
    // The owner's request returns within `commit`, and its outcome may arrive later.
    virtual void around_commit(Member& owner, const Tid& tid,
                               const std::function<void()>& commit) = 0;
    virtual void on_outcome(Member& owner, const Tid& tid, Outcome outcome) = 0;
    // A wait has ended, and its completion is posted. The node holds no mutex of a shard.
    virtual void on_wait_ended(Member& member) = 0;
    // All nodes have been up and idle for long. It reports what is wrong to the cluster.
    virtual void check() = 0;
};

}  // namespace cinnabar::cluster
