// The handle through which a Question reaches the manager. A Question may outlive its node, so it
// shares the gate instead of pointing at the manager. The gate has a mutex of its own. Each
// shard has a gate, because every Question writes to the reference count.
#pragma once

#include <condition_variable>
#include <cstdint>
#include <mutex>

#include "base/fork_guard.hpp"
#include "node/shards.hpp"

namespace cinnabar::node {

class Manager;

class alignas(kFalseSharingBytes) Gate {
  public:
    // Calls `visit` with the manager, which is not destroyed before the call returns. Returns false
    // if the gate is closed, or if the manager belongs to the parent of this process.
    template <class Visit>
    bool pass(const Visit& visit) {
        if (alive_word() != process_) return false;
        Manager* manager = nullptr;
        {
            std::lock_guard lock(mutex_);
            manager = manager_;
            if (manager == nullptr) return false;
            ++inside_;
        }
        visit(*manager);
        std::lock_guard lock(mutex_);
        --inside_;
        left_.notify_all();
        return true;
    }

    void open(Manager& manager) { manager_ = &manager; }
    // Returns when all calls of pass() have returned.
    void close() {
        std::unique_lock lock(mutex_);
        manager_ = nullptr;
        left_.wait(lock, [&] { return inside_ == 0; });
    }

  private:
    std::mutex mutex_;
    std::condition_variable left_;
    Manager* manager_ = nullptr;
    uint32_t inside_ = 0;
    const uint32_t process_ = begin_life();
};

}  // namespace cinnabar::node
