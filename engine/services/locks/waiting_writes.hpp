// The writes that wait for a lock or for log space. They hold no enlistment meanwhile, so only the
// participant's vote can keep their transactions from committing without them. Any thread may use
// it. A request for an exclusive lock announces a write, and counts as one.
#pragma once

#include <atomic>
#include <mutex>
#include <set>
#include <utility>

#include "cinnabar/node.hpp"
#include "cinnabar/result.hpp"
#include "cinnabar/tid.hpp"
#include "wait/waits.hpp"

namespace cinnabar::services {

class WaitingWrites {
  public:
    // One write, for one thread at a time. Both calls may be repeated.
    class Entry {
      public:
        Entry(WaitingWrites& all, const Tid& tid) : all_(all), tid_(tid) {}
        Entry(const Entry&) = delete;

        // The caller has an enlistment, so release() comes later.
        [[gnu::cold]] void begin() {
            if (is_waiting_) return;
            const std::lock_guard lock(all_.mutex_);
            all_.transactions_.insert(tid_);
            all_.is_empty_ = false;
            is_waiting_ = true;
        }
        // A write that has failed stays listed. The cause may be that the commit has begun.
        template <class T>
        void end(const Result<T>& result) {
            if (std::exchange(is_waiting_, false) &&
                (result || result.error().code == Errc::cancelled))
                all_.remove_one(tid_);
        }

      private:
        WaitingWrites& all_;
        const Tid tid_;
        bool is_waiting_ = false;
    };

    bool contains(const Tid& tid) { return !is_empty_ && is_listed(tid); }
    // The transaction has ended.
    void release(const Tid& tid) {
        while (contains(tid)) remove_one(tid);
    }

  private:
    [[gnu::cold]] bool is_listed(const Tid& tid) {
        const std::lock_guard lock(mutex_);
        return transactions_.contains(tid);
    }
    [[gnu::cold]] void remove_one(const Tid& tid) {
        const std::lock_guard lock(mutex_);
        transactions_.extract(tid);
        is_empty_ = transactions_.empty();
    }

    std::atomic<bool> is_empty_ = true;
    std::mutex mutex_;
    std::multiset<Tid> transactions_;
};

// An asynchronous caller cancels this in the place of the wait. Its transaction can then commit
// at once, although the wait ends only in a later task.
class AsyncWrite final : public detail::Waiter {
  public:
    AsyncWrite(WaitingWrites& all, const Tid& tid, PendingWait wait, const Result<Work>& enlisted)
        : entry_(all, tid), wait_(std::move(wait)) {
        if (enlisted) entry_.begin();
    }

    void end(const Result<void>& result) {
        const std::lock_guard lock(mutex_);
        entry_.end(result);
    }

  private:
    void interrupt(Why why) override {
        wait_.cancel();
        end(fail(error_for(why)));
    }

    std::mutex mutex_;
    WaitingWrites::Entry entry_;
    const PendingWait wait_;
};

}  // namespace cinnabar::services
