// Keeps the handlers of a transaction serialisable after one has *passed* another, that is, has got
// a turn that the other still holds (handler_turns.hpp).
//
// The handler that was passed now comes first in the serial order. That holds as long as it asks
// for no keys that another handler has used, so this class records all turns from the first pass
// on.
#pragma once

#include <algorithm>
#include <map>
#include <vector>

#include "locks/granted_locks.hpp"
#include "locks/lock_owner.hpp"

namespace cinnabar {

class PassedTurns {
  public:
    bool has_passes() const { return !passed_.empty(); }
    void note_pass(uint64_t passed) {
        if (std::ranges::find(passed_, passed) == passed_.end()) passed_.push_back(passed);
    }
    void note_use(uint64_t handler, const void* table, const Lock& lock) {
        used_[table].add(handler, lock);
    }
    // The calls of a handler that was passed have its place in the order.
    bool is_in_order(const NestedOwner& handler, const void* table, const Lock& lock) const {
        const auto is_own = [&](uint64_t other) { return handler.is_within(other); };
        const auto used = used_.find(table);
        return std::ranges::none_of(passed_, is_own) || used == used_.end() ||
               !used->second.any_conflict(lock, [&](uint64_t other) { return !is_own(other); });
    }

  private:
    std::vector<uint64_t> passed_;
    std::map<const void*, GrantedLocks<uint64_t>> used_;  // By the participant's table.
};

}  // namespace cinnabar
