// The members of a LoggedState.
#pragma once

#include <atomic>
#include <mutex>
#include <utility>

#include "base/spinning_mutex.hpp"
#include "services/state/pending_writes.hpp"
#include "services/state/space_queue.hpp"

namespace cinnabar::services {

// The mutexes are taken in this order: `checkpointing`, `subclass`, and those of `pending`.
struct StateParts {
    explicit StateParts(LockTable::Enter enter) : locks(std::move(enter)) {}

    WaitingWrites waiting_writes;
    LockManager locks;
    TransactionStates<PendingWrites> pending;
    SpaceQueue short_of_space;
    std::atomic<bool> has_missed_a_commit = false;
    std::mutex checkpointing;
    alignas(kFalseSharingBytes) SpinningMutex subclass;
};

}  // namespace cinnabar::services
