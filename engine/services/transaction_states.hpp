// What a participant keeps for each of its transactions. Threads that run different transactions
// usually take different mutexes, and find their state without hashing. T is as for TidMap.
#pragma once

#include <mutex>

#include "base/shards.hpp"
#include "base/spinning_mutex.hpp"
#include "base/tid_map.hpp"

namespace cinnabar::services {

template <class T>
class TransactionStates {
  public:
    struct Shard {
        SpinningMutex mutex;  // It guards the map.
        TidMap<T> states;
    };

    Shard& of(const Tid& tid) { return shards_.of(tid); }
    // Each element converts to Shard&.
    auto& shards() { return shards_.all(); }

    // These lock all shards. The caller holds none of them.
    void lock() {
        for (Shard& shard : shards()) shard.mutex.lock();
    }
    void unlock() {
        for (Shard& shard : shards()) shard.mutex.unlock();
    }

    // Calls `visit` with each Tid and its state. The caller has locked all shards, or is alone.
    template <class Visit>
    void for_each(const Visit& visit) {
        for (Shard& shard : shards()) shard.states.for_each(visit);
    }

  private:
    Sharded<Shard> shards_;
};

}  // namespace cinnabar::services
