// The handle through which a Question reaches the manager. A Question may outlive its node, so it
// shares the gate instead of pointing at the manager. Each shard has a gate, because
// every Question writes to the reference count.
#pragma once

#include <atomic>
#include <cstdint>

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
        const Caller caller(state_);
        if (caller.is_admitted) visit(*manager_);
        return caller.is_admitted;
    }

    void open(Manager& manager) {
        manager_ = &manager;
        state_ |= kOpen;
    }
    // Returns when all calls of pass() have returned.
    void close() {
        for (uint32_t callers = state_ &= ~kOpen; callers != 0; callers = state_)
            state_.wait(callers);
    }

  private:
    static constexpr uint32_t kOpen = uint32_t{1} << 31;

    struct Caller {
        explicit Caller(std::atomic<uint32_t>& of_gate)
            : state(of_gate), is_admitted((state++ & kOpen) != 0) {}
        Caller(const Caller&) = delete;
        ~Caller() {
            if (--state == 0) state.notify_all();
        }

        std::atomic<uint32_t>& state;
        const bool is_admitted;
    };

    Manager* manager_ = nullptr;
    std::atomic<uint32_t> state_ = 0;  // kOpen, and the number of callers of pass().
    const uint32_t process_ = begin_life();
};

}  // namespace cinnabar::node
