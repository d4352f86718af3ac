// Cursors that walk a range of keys in either direction. The range and the structure must outlive a
// cursor, and must not change meanwhile.
#pragma once

#include <array>
#include <cstdint>
#include <iterator>
#include <optional>
#include <string_view>

#include "cinnabar/locks.hpp"
#include "services/key_value/tree_node.hpp"

namespace cinnabar::services {

class TreeCursor {
  public:
    TreeCursor(const TreeNode* root, const KeyRange& keys, bool is_reverse);

    // It is null after the last row.
    const Row* row() const { return row_; }
    void advance();

  private:
    // Each level multiplies the number of puts that it takes to add another.
    static constexpr uint32_t kDepthMax = 32;
    struct Level {
        const TreeNode* node;
        uint32_t index;  // Before the first entry it wraps around, and is then too large as well.
    };

    void descend_to(const TreeNode* node, uint32_t index);
    // Goes on to the nearest row from an index that may be outside of its node.
    void settle();

    const KeyRange& keys_;
    const uint32_t step_;  // It is 1, or -1 modulo 2^32.
    std::array<Level, kDepthMax> path_;
    uint32_t depth_ = 0;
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
