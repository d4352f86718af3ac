// The locks of a node's shards. One mutex orders all that happens to one transaction.
#pragma once

#include <mutex>

#include "base/shards.hpp"
#include "base/spinning_mutex.hpp"

namespace cinnabar::node {

using ShardLock = std::unique_lock<SpinningMutex>;

// The node's mutex consists of one mutex for each shard.
//
// The *shard's mutex*, of(tid), protects what the parts hold for the transactions of that shard. A
// thread that holds it takes no other shard's. The *whole mutex*, lock(), stops all transactions
// and so gives a consistent view. State that is changed only under the whole mutex may be read
// under any shard's.
class NodeMutex {
  public:
    SpinningMutex& of(const Tid& tid) { return shards_.of(tid); }

    void lock() {
        for (SpinningMutex& shard : shards_.all()) shard.lock();
    }
    void unlock() {
        for (SpinningMutex& shard : shards_.all()) shard.unlock();
    }

  private:
    Sharded<SpinningMutex> shards_;
};

}  // namespace cinnabar::node
