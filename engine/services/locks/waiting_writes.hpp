// The writes that wait for a lock or for log space. They hold no enlistment meanwhile, so only the
// participant's vote can keep their transactions from committing without them. Any thread may use
// it. A request for an exclusive lock announces a write, and counts as one.
#pragma once

#include <algorithm>
#include <atomic>
#include <map>
#include <mutex>
#include <optional>
#include <utility>

#include "cinnabar/node.hpp"
#include "cinnabar/result.hpp"
#include "cinnabar/tid.hpp"
#include "locks/handler_turns.hpp"
#include "wait/waits.hpp"

namespace cinnabar::services {

class WaitingWrites {
  public:
    // What an asynchronous write will change, and the handler that has begun it, if any.
    struct Target {
        KeyRange keys;
        const HandlerTurns::Handler* handler;
        friend bool operator==(const Target&, const Target&) = default;
    };

    // One write, for one thread at a time. Both calls may be repeated.
    class Entry {
      public:
        Entry(WaitingWrites& all, const Tid& tid, const Target* target = nullptr)
            : all_(all), tid_(tid), target_(target) {}
        Entry(const Entry&) = delete;

        // The caller has an enlistment, so release() comes later.
        [[gnu::cold]] void begin() {
            if (is_waiting_) return;
            const std::lock_guard lock(all_.mutex_);
            all_.transactions_.emplace(tid_, copy_of(target_));
            all_.is_empty_ = false;
            is_waiting_ = true;
        }
        // A write that has failed stays listed. The cause may be that the commit has begun.
        template <class T>
        void end(const Result<T>& result) {
            if (std::exchange(is_waiting_, false) &&
                (result || result.error().code == Errc::cancelled))
                all_.remove_one(tid_, target_);
        }

      private:
        WaitingWrites& all_;
        const Tid tid_;
        const Target* const target_;
        bool is_waiting_ = false;
    };

    bool contains(const Tid& tid) { return !is_empty_ && is_listed(tid); }
    // Returns whether a read by the calling thread would miss an earlier write. The writes of other
    // handlers do not count, because turns order them.
    bool hides_from_read(const Tid& tid, const KeyRange& keys) {
        return !is_empty_ && has_target_in(tid, LockView::of(keys, {}));
    }
    // The transaction has ended.
    void release(const Tid& tid) {
        if (!is_empty_) remove_all(tid);
    }

  private:
    static std::optional<Target> copy_of(const Target* target) {
        return target == nullptr ? std::nullopt : std::optional(*target);
    }
    [[gnu::cold]] bool has_target_in(const Tid& tid, const LockView& keys) {
        const std::lock_guard lock(mutex_);
        const auto [first, last] = transactions_.equal_range(tid);
        return std::any_of(first, last, [&](const auto& write) {
            return write.second && write.second->handler == HandlerTurns::Handler::current(tid) &&
                   keys.overlaps(LockView::of(write.second->keys, {}));
        });
    }
    [[gnu::cold]] bool is_listed(const Tid& tid) {
        const std::lock_guard lock(mutex_);
        return transactions_.contains(tid);
    }
    [[gnu::cold]] void remove_one(const Tid& tid, const Target* target) {
        const std::lock_guard lock(mutex_);
        const auto [first, last] = transactions_.equal_range(tid);
        const auto found = std::find_if(first, last, [&](const auto& write) {
            return target == nullptr ? !write.second : write.second == *target;
        });
        if (found != last) transactions_.erase(found);
        is_empty_ = transactions_.empty();
    }
    [[gnu::cold]] void remove_all(const Tid& tid) {
        const std::lock_guard lock(mutex_);
        transactions_.erase(tid);
        is_empty_ = transactions_.empty();
    }

    std::atomic<bool> is_empty_ = true;
    std::mutex mutex_;
    std::multimap<Tid, std::optional<Target>> transactions_;
};

// An asynchronous caller cancels this in the place of the wait. Its transaction can then commit
// at once, although the wait ends only in a later task.
class AsyncWrite final : public detail::Waiter {
  public:
    AsyncWrite(WaitingWrites& all, const Tid& tid, PendingWait wait, const Result<Work>& enlisted,
               std::optional<WaitingWrites::Target> target = {})
        : target_(std::move(target)),
          entry_(all, tid, target_ ? &*target_ : nullptr),
          wait_(std::move(wait)) {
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
    const std::optional<WaitingWrites::Target> target_;
    WaitingWrites::Entry entry_;
    const PendingWait wait_;
};

}  // namespace cinnabar::services
