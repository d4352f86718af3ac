// What a node and a KeyValueStore need from each other beyond cinnabar/node.hpp. No other
// participant has any of this.
#pragma once

#include <functional>

#include "cinnabar/node.hpp"

namespace cinnabar::node {

// The node holds none of its mutexes during these calls.
class StoreHooks {
  public:
    StoreHooks() = default;
    StoreHooks(const StoreHooks&) = delete;
    StoreHooks& operator=(const StoreHooks&) = delete;
    virtual ~StoreHooks() = default;

    // The store has recovered from this log. The call is repeated with null before the log closes.
    virtual void attach(const Stream* log) = 0;
    // The transaction has voted. After false, it ends as at any participant.
    virtual bool accepts_early_end(const Tid& tid) = 0;
    // It replaces Service::end for a commit of this node alone on a disk. The transaction can no
    // longer abort, but a crash loses it until the record is durable. Service::end may still
    // follow after that, and must then change nothing.
    virtual void end_early(const Tid& tid, Lsn commit) = 0;
    virtual StoreCounters counters() = 0;
};

// The participant of these three is in a node of this process.

// Service::force without a thread (cinnabar/wait.hpp).
Result<PendingWait> force_async(const Service& service, Lsn lsn,
                                std::function<void(Result<void>)> done);
// The transaction has read an early commit that is not durable. Returns true if its end will wait
// for that, whatever the outcome is. After false, the read itself must wait.
bool defer_wait_for(const Service& service, const Tid& tid, Lsn early_commit);
// Answers `only_locks` when the record is durable, or `abort` if the force fails.
void vote_when_durable(const Service& service, const Question& question, Lsn lsn);

// As above, for the node itself.
Result<PendingWait> force_async(Manager& manager, Lsn lsn, std::function<void(Result<void>)> done);

}  // namespace cinnabar::node
