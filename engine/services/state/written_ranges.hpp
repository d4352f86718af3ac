// Finds the records of one transaction by the keys that their writes named.
//
// The distinct ranges are in an interval tree: a treap in which each node knows the highest end
// below it. A look-up takes logarithmic time for each range that it overlaps, however many records
// were written under it.
#pragma once

#include <deque>
#include <map>
#include <optional>
#include <random>
#include <span>
#include <string>
#include <tuple>
#include <vector>

#include "cinnabar/logged_state.hpp"
#include "locks/lock_list.hpp"

namespace cinnabar::services {

class WrittenRanges {
  public:
    using Records = std::vector<const Fields*>;

    // The records are elements of one array, and are added in its order.
    void add(const LockView& keys, const Fields& record);
    // Returns the records that overlap the keys, oldest first. It is valid until the next call.
    std::span<const Fields* const> find(const LockView& keys);
    size_t size() const { return size_; }

  private:
    using End = std::optional<std::string>;
    struct Range {
        KeyRange keys;
        uint64_t priority;
        Records records = {};
        const End* highest_end = nullptr;
        Range* left = nullptr;
        Range* right = nullptr;

        void update_highest_end();
    };

    Range& insert(Range*& root, KeyRange& keys);
    void collect(const Range* root, const KeyRange& keys);

    std::deque<Range> ranges_;
    Range* root_ = nullptr;
    std::minstd_rand random_;  // NOLINT(cert-msc32-c,cert-msc51-cpp): it only balances the tree.
    size_t size_ = 0;
    std::vector<const Range*> overlapping_;
    // The results of look-ups that met several ranges. A repeated one adds only the new records.
    std::map<std::tuple<std::string, End>, Records> merged_;
    size_t merged_size_ = 0;
};

}  // namespace cinnabar::services
