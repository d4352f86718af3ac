// The locks of one owner in one table.
//
// Whether any of them conflicts with a range takes logarithmic time. The index for that is brought
// up to date only by such a question, which few owners are asked.
#pragma once

#include <algorithm>
#include <memory>
#include <utility>
#include <vector>

#include "locks/granted_locks.hpp"
#include "locks/lock_list.hpp"

namespace cinnabar {

class HeldLocks {
  public:
    void add(const Lock& lock) { locks_.push_back(lock); }
    const std::vector<Lock>& all() const { return locks_; }
    std::vector<Lock> take() && { return std::move(locks_); }

    bool conflicts_with(const Lock& wanted) const {
        constexpr size_t kLocksWithoutIndex = 8;
        if (locks_.size() <= kLocksWithoutIndex)
            return std::ranges::any_of(locks_, [&](const Lock& own) {
                return conflict(own.mode, wanted.mode) &&
                       LockView::of(own.keys, {}).overlaps(LockView::of(wanted.keys, {}));
            });
        update_index();
        const Keys& keys = wanted.mode == LockMode::exclusive ? index_->all : index_->exclusive;
        return keys.any_conflict(wanted, [](bool /*holder*/) { return true; });
    }

  private:
    // With one holder and one mode, every other interval is held, so a search ends at the second.
    using Keys = GrantedLocks<bool>;
    struct Index {
        Keys all, exclusive;
        size_t locks = 0;  // It has so many of the list.
    };

    void update_index() const {
        if (!index_) index_ = std::make_unique<Index>();
        for (; index_->locks < locks_.size(); ++index_->locks) {
            const Lock& lock = locks_[index_->locks];
            index_->all.add(true, {lock.keys, LockMode::exclusive});
            if (lock.mode == LockMode::exclusive) index_->exclusive.add(true, lock);
        }
    }

    std::vector<Lock> locks_;
    mutable std::unique_ptr<Index> index_;
};

}  // namespace cinnabar
