// A request that may wait in a LockQueue, with or without a thread.
//
// Whenever its wait may have become a deadlock, a task of the node calls check(). Its owner keeps
// it in a shared_ptr until it has its verdict.
#pragma once

#include <functional>
#include <memory>

#include "locks/lock_queue.hpp"
#include "wait/waits.hpp"

namespace cinnabar {

class LockRequest : public std::enable_shared_from_this<LockRequest> {
  public:
    using Next = detail::SteppedWait::Next;

    // If `next` is given, a task calls it with the result of the wait. Otherwise call sleep().
    LockRequest(LockQueue& table, const TransactionAge& age, Lock lock,
                LockQueue::Observer& observer, const detail::Waits& waits, Next next);
    LockRequest(const LockRequest&) = delete;
    virtual ~LockRequest() = default;

    // The queue's mutex guards it until the verdict.
    LockQueue::Waiter& waiter() { return waiter_; }

    // Waits for the verdict, and returns it.
    Result<void> sleep();
    // Returns a function that owns the request, and ends it unless it has its verdict.
    detail::SteppedWait::Withdraw withdrawal();

  private:
    // The request has no verdict. The guard may be unlocked at the return.
    virtual void check(LockQueue::Guard& guard) = 0;
    // Returns the result for `next`. No mutex is held.
    virtual Result<void> result_of(Result<void> verdict) { return verdict; }

    Result<void> verdict() const;
    void withdraw(const Error& error);
    void wake();

    const detail::Waits& waits_;
    const Lock lock_;
    Next next_;
    detail::SteppedWait sleeper_;
    LockQueue::Waiter waiter_;
    bool is_check_due_ = false;
};

}  // namespace cinnabar
