// Orders items so that groups of similar ones share a budget, however large each group is.
#pragma once

#include <cstddef>
#include <map>
#include <vector>

namespace cinnabar::crash {

// The first item of each group, then the second of each, and so on.
template <class Key, class Item>
std::vector<Item> in_turns(const std::map<Key, std::vector<Item>>& groups) {
    std::multimap<size_t, const Item*> by_rank;
    for (const auto& [key, group] : groups)
        for (size_t rank = 0; rank < group.size(); ++rank) by_rank.emplace(rank, &group[rank]);
    std::vector<Item> items;
    items.reserve(by_rank.size());
    for (const auto& [rank, item] : by_rank) items.push_back(*item);
    return items;
}

}  // namespace cinnabar::crash
