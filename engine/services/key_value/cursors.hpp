// Cursors that walk a range of keys in either direction. The range and the structure must outlive a
// cursor, and must not change meanwhile.
#pragma once

#include <array>
#include <cstdint>
#include <iterator>
#include <optional>
#include <string_view>

#include "base/check.hpp"
#include "cinnabar/locks.hpp"
#include "services/key_value/tree_node.hpp"

namespace cinnabar::services {

class TreeCursor {
  public:
    TreeCursor(const TreeNode* root, const KeyRange& keys, bool is_reverse);

    // It is null after the last row.
    const Row* row() const { return row_; }
    void advance() {
        CNB_CHECK(row_ != nullptr);
        index_ += step_;
        index_ == stop_ ? enter_next_leaf() : fetch_row();
    }

  private:
    // Each level multiplies the number of puts that it takes to add another.
    static constexpr uint32_t kDepthMax = 32;
    static constexpr int kRowsPrefetched = 4;
    struct Level {
        const TreeNode* node;
        int index;
    };

    static bool has(const TreeNode& node, int index) {
        return static_cast<uint32_t>(index) < node.size();
    }
    bool is_reverse() const { return step_ < 0; }
    int first_in(const TreeNode& node) const;
    const TreeNode& descend(const TreeNode& node, int index);
    // Returns false if the leaf has no row of the range from this index on.
    bool enter(const TreeNode& leaf, int index);
    void enter_next_leaf();
    void fetch_row() {
        if (const int ahead = index_ + kRowsPrefetched * step_; has(*leaf_, ahead))
            __builtin_prefetch(leaf_->row(static_cast<uint32_t>(ahead)));
        row_ = leaf_->row(static_cast<uint32_t>(index_));
    }

    const KeyRange& keys_;
    const int step_;                     // It is 1 or -1.
    std::array<Level, kDepthMax> path_;  // It has the inner nodes above the leaf.
    uint32_t depth_ = 0;
    const TreeNode* leaf_ = nullptr;
    int index_ = 0;
    int stop_ = 0;  // It is the first index outside of the range or of the leaf.
    const Row* row_ = nullptr;
};

// Map is a std::map with transparent comparison.
template <class Map>
class MapCursor {
  public:
    MapCursor(const Map& map, const KeyRange& keys, bool is_reverse)
        : begin_(map.lower_bound(keys.begin)),
          end_(keys.end ? map.lower_bound(*keys.end) : map.end()),
          is_reverse_(is_reverse) {}

    // It is empty after the last entry.
    std::optional<std::string_view> key() const {
        if (begin_ == end_) return {};
        return (is_reverse_ ? std::prev(end_) : begin_)->first;
    }
    // Returns the value of key(), and advances.
    const typename Map::mapped_type& take() { return (is_reverse_ ? --end_ : begin_++)->second; }

  private:
    typename Map::const_iterator begin_, end_;
    const bool is_reverse_;
};

}  // namespace cinnabar::services
