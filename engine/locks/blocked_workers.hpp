// The program's threads that wait for a handler's turn (handler_turns.hpp).
//
// Handlers may share such a thread as their worker. If the handler that holds the turn has queued
// a further job for it, neither can go on. The waits-for graph cannot see the program's queues, so
// it asks an inspector. Only the Python binding has one: a worker in C or C++ takes turns only
// where the program calls `within`. The worker must not go on without its turn, because the keys
// may guard other state of the program.
//
// LockQueue::lock() guards a BlockedWorkers.
#pragma once

#include <pthread.h>

#include <array>
#include <chrono>
#include <cstdint>
#include <unordered_map>
#include <vector>

#include "locks/lock_queue.hpp"

namespace cinnabar {

class DeadlockDetector;

// Identifies a handler or a transaction within the process, by a hash.
using OwnerKey = uint64_t;
OwnerKey key_of(const Tid& tid, uint64_t handler = 0);
// The keys of a handler and of its transaction. Those that are unknown are 0.
using OwnerKeys = std::array<OwnerKey, 2>;
OwnerKeys keys_of_current_handler();

struct BlockedWorker {
    pthread_t thread = {};
    OwnerKeys owners = {};               // It works for these.
    std::vector<OwnerKey> holders = {};  // It waits for their turns, or else for their locks.
    bool is_deadlocked = false;
};

// Sets `is_deadlocked` where it applies. It is called in any thread, without a mutex.
using WorkerInspector = void (*)(std::vector<BlockedWorker>& workers);
void set_worker_inspector(WorkerInspector inspector);

class BlockedWorkers {
  public:
    using Clock = std::chrono::steady_clock;

    // Lists the calling thread while it exists. Do not hold LockQueue::lock() for its lifetime.
    class Entry {
      public:
        Entry(BlockedWorkers& workers, OwnerKeys owners);
        Entry(const Entry&) = delete;
        ~Entry();

      private:
        BlockedWorkers& workers_;
    };

    // Records what a thread waits for. Returns whether two inspections in a row have found that
    // wait to be a deadlock. One alone may have come just before a pool has started another thread.
    bool update(pthread_t thread, std::vector<OwnerKey> holders);
    // Asks the inspector, if that takes at most a tenth of the time. It releases the guard
    // meanwhile.
    void inspect(LockQueue::Guard& guard, const DeadlockDetector& deadlocks);

  private:
    struct Listed {
        BlockedWorker worker;
        int findings = 0;
    };

    std::unordered_map<pthread_t, Listed> by_thread_;
    Clock::time_point next_inspection_ = {};
};

}  // namespace cinnabar
