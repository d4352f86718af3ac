#include "locks/lock_request.hpp"

#include <utility>

#include "base/check.hpp"
#include "base/memory_shortage.hpp"

namespace cinnabar {

LockRequest::LockRequest(LockQueue& table, const TransactionAge& age, Lock lock,
                         LockQueue::Observer& observer, const detail::Waits& waits, Next next)
    : waits_(waits),
      lock_(std::move(lock)),
      next_(std::move(next)),
      waiter_{table, age, lock_, &observer, [this] { wake(); }} {
    waiter_.blocks_thread = !next_;
}

Result<void> LockRequest::sleep() {
    CNB_CHECK(waiter_.blocks_thread);
    sleeper_.begin_step([this] { return [this](const Error& error) { withdraw(error); }; });
    const Guest guest = waits_.executor().admit_guest();
    (void)sleeper_.sleep();
    return verdict();
}

detail::SteppedWait::Withdraw LockRequest::withdrawal() {
    return [self = shared_from_this()](const Error& error) { self->withdraw(error); };
}

void LockRequest::withdraw(const Error& error) {
    const LockQueue::Guard guard = LockQueue::lock();
    if (!waiter_.verdict) waiter_.table.withdraw(waiter_, error);
}

// The mutex also keeps the request from being destroyed while the queue still uses it.
Result<void> LockRequest::verdict() const {
    const LockQueue::Guard guard = LockQueue::lock();
    return waiter_.verdict.value();
}

// The table may be gone after the verdict, but the mutex never is.
void LockRequest::wake() {
    const OnMemoryShortage awaits_memory(OnMemoryShortage::wait);
    if (!waiter_.verdict) {
        if (std::exchange(is_check_due_, true)) return;
        waits_.run_soon([weak = weak_from_this()] {
            const auto self = weak.lock();
            if (!self) return;
            LockQueue::Guard guard = LockQueue::lock();
            self->is_check_due_ = false;
            if (!self->waiter_.verdict) self->check(guard);
        });
    } else if (!waiter_.blocks_thread) {
        waits_.run_soon([self = shared_from_this(), next = std::exchange(next_, nullptr)] {
            next(self->result_of(self->verdict()));
        });
    } else if (sleeper_.claim()) {
        sleeper_.finish({}, LockQueue::mutex().sleepers());
    }
}

}  // namespace cinnabar
