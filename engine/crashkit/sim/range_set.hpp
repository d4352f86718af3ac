// A set of numbers whose memory and time depend on how many ranges it has, and not on their length.
#pragma once

#include <algorithm>
#include <cstdint>
#include <iterator>
#include <map>

namespace cinnabar::sim {

// A range includes `first` and excludes `end`. No two ranges of a set overlap or touch.
class RangeSet {
  public:
    RangeSet() = default;
    RangeSet(uint64_t first, uint64_t end) { add(first, end); }

    // It yields the pairs of `first` and `end` in ascending order.
    auto begin() const { return ends_.begin(); }
    auto end() const { return ends_.end(); }

    bool contains(uint64_t first, uint64_t end) const {
        const auto next = ends_.upper_bound(first);
        return next != ends_.begin() && std::prev(next)->second >= end;
    }
    bool contains(uint64_t number) const { return contains(number, number + 1); }
    // The part of the set within this range.
    RangeSet within(uint64_t first, uint64_t end) const {
        RangeSet part;
        auto range = ends_.upper_bound(first);
        if (range != ends_.begin()) --range;
        for (; range != ends_.end() && range->first < end; ++range)
            part.add(std::max(first, range->first), std::min(end, range->second));
        return part;
    }

    void add(uint64_t first, uint64_t end) {
        if (first >= end) return;
        auto next = ends_.upper_bound(first);
        const bool extends = next != ends_.begin() && std::prev(next)->second >= first;
        const auto range = extends ? std::prev(next) : ends_.emplace_hint(next, first, end);
        for (; next != ends_.end() && next->first <= end; next = ends_.erase(next))
            end = std::max(end, next->second);
        range->second = std::max(range->second, end);
    }
    void add(const RangeSet& other) {
        for (const auto& [first, end] : other) add(first, end);
    }

    void remove(uint64_t number) {
        const auto next = ends_.upper_bound(number);
        if (next == ends_.begin()) return;
        const auto range = std::prev(next);
        if (range->second <= number) return;
        if (number + 1 < range->second) ends_.emplace_hint(next, number + 1, range->second);
        range->second = number;
        if (range->first == number) ends_.erase(range);
    }

  private:
    std::map<uint64_t, uint64_t> ends_;  // The key is the first number of the range.
};

}  // namespace cinnabar::sim
