// Waits that hold no thread. This header states what the calls whose names end in _async and that
// return a PendingWait have in common.
//
// Such a call takes a function `done`. If the call succeeds, `done` is called exactly once, with
// the result of the blocking call of that name. After an error it is never called.
//
// Threads. `done` runs in a thread of the node, within RpcNode::run_round, or up to eight deep
// within a call that says so. It may make further calls, and block. It must not destroy the node.
// An exception raises an alarm.
// Ownership. Destroying the node ends its waits with `unavailable`, and returns after their `done`.
// In a forked child, `done` is not called, and cancel() does nothing.
// Errors of each call: invalid_argument (an empty function); over_limit (kWaitsMax); unavailable
// (the node is closing); forked.
#pragma once

#include <cstddef>
#include <memory>
#include <utility>

namespace cinnabar {

namespace detail {
class Waiter;
class Waits;
}  // namespace detail

// A node has at most so many waits pending. Calls that its handlers have yet to answer count too.
inline constexpr size_t kWaitsMax = 65536;

// A wait that has been started. It goes on if this object is destroyed. Any thread may use it, also
// after the node is gone.
class PendingWait {
  public:
    PendingWait() = default;
    explicit PendingWait(std::weak_ptr<detail::Waiter> waiter) : waiter_(std::move(waiter)) {}

    // Ends the wait with `cancelled`, unless it has its result already. It does not block, and
    // `done` does not run within it.
    void cancel() const;

  private:
    std::weak_ptr<detail::Waiter> waiter_;
};

}  // namespace cinnabar
