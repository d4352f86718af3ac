// The granted locks of one table, indexed by key.
//
// The key space is cut into intervals, in each of which every key has the same holders. An
// operation takes logarithmic time, plus the number of intervals that its range overlaps.
#pragma once

#include <algorithm>
#include <iterator>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "cinnabar/locks.hpp"

namespace cinnabar {

inline bool conflict(LockMode one, LockMode other) {
    return one == LockMode::exclusive || other == LockMode::exclusive;
}

// An Id names a holder. No range that is passed to it is empty.
template <class Id>
class GrantedLocks {
  public:
    // Calls `visit` with the holders of conflicting locks, some of them repeatedly, until it
    // returns true. Returns whether it did.
    template <class Visit>
    bool any_conflict(const Lock& lock, const Visit& visit) const {
        return any_conflict_within(SIZE_MAX, lock, visit).value_or(false);
    }
    // The same, but it gives up after so many intervals, and then returns nothing.
    template <class Visit>
    std::optional<bool> any_conflict_within(size_t intervals, const Lock& lock,
                                            const Visit& visit) const {
        bool has_given_up = false;
        const bool is_found = any_interval(lock.keys, [&](const Holders& holders) {
            has_given_up = intervals-- == 0;
            return has_given_up || std::ranges::any_of(holders, [&](const Holder& holder) {
                       return conflict(holder.mode, lock.mode) && visit(holder.id);
                   });
        });
        return has_given_up ? std::nullopt : std::optional(is_found);
    }

    bool covers(const Id& id, const Lock& lock) const {
        return !any_interval(lock.keys, [&](const Holders& holders) {
            const auto own = std::ranges::find(holders, id, &Holder::id);
            return own == holders.end() || own->mode < lock.mode;
        });
    }

    void add(const Id& id, const Lock& lock) {
        const auto first = split_at(lock.keys.begin);
        const auto last = lock.keys.end ? split_at(*lock.keys.end) : intervals_.end();
        for (auto interval = first; interval != last; ++interval) {
            Holders& holders = interval->second;
            const auto own = std::ranges::find(holders, id, &Holder::id);
            if (own == holders.end())
                holders.push_back({id, lock.mode});
            else
                own->mode = std::max(own->mode, lock.mode);
        }
        // A range that grows with each request would otherwise leave an interval for each.
        for (auto interval = first; interval != last;) interval = merge_with_previous(interval);
        if (last != intervals_.end()) merge_with_previous(last);
    }

    // The holder also loses adjacent keys, so remove all of its ranges together.
    void remove(const Id& id, const KeyRange& keys) {
        auto interval = std::prev(intervals_.upper_bound(keys.begin));
        for (bool is_inside = true; is_inside && interval != intervals_.end();) {
            is_inside = !keys.end || interval->first < *keys.end;
            if (is_inside)
                std::erase_if(interval->second, [&](const Holder& one) { return one.id == id; });
            interval = merge_with_previous(interval);
        }
    }

    size_t intervals() const { return intervals_.size(); }

  private:
    struct Holder {
        Id id;
        LockMode mode;
        friend bool operator==(const Holder&, const Holder&) = default;
    };
    using Holders = std::vector<Holder>;
    // An interval reaches from its key to the next one. The first key is always the empty string.
    using Intervals = std::map<std::string, Holders>;
    using Position = typename Intervals::iterator;

    template <class Test>
    bool any_interval(const KeyRange& keys, const Test& test) const {
        for (auto interval = std::prev(intervals_.upper_bound(keys.begin));
             interval != intervals_.end() && (!keys.end || interval->first < *keys.end); ++interval)
            if (test(interval->second)) return true;
        return false;
    }

    // Removes the interval's start if the previous one has the same holders. Returns the next one.
    Position merge_with_previous(Position interval) {
        const bool is_redundant =
            interval != intervals_.begin() && std::prev(interval)->second == interval->second;
        return is_redundant ? intervals_.erase(interval) : std::next(interval);
    }

    Position split_at(const std::string& key) {
        const auto next = intervals_.upper_bound(key);
        const auto containing = std::prev(next);
        if (containing->first == key) return containing;
        return intervals_.emplace_hint(next, key, containing->second);
    }

    Intervals intervals_ = {{"", {}}};
};

}  // namespace cinnabar
