// Keeps the nodes that a std::map or std::unordered_map has erased, for its next insertions. A map
// whose size goes up and down then allocates nothing. The caller provides the locking.
#pragma once

#include <cstddef>
#include <memory>
#include <utility>
#include <vector>

namespace cinnabar {

template <class Map>
class SpareNodes {
  public:
    // A copy has none.
    SpareNodes() = default;
    SpareNodes(const SpareNodes& /*other*/) {}
    SpareNodes& operator=(const SpareNodes& /*other*/) { return *this; }  // NOLINT(*-self-assign*)
    ~SpareNodes() = default;

    // Returns the key's value. A new entry has the value that an erased one had, or the default.
    typename Map::mapped_type& find_or_add(Map& map, const typename Map::key_type& key) {
        if (nodes_.empty()) return map[key];
        nodes_.back().key() = key;
        auto result = map.insert(std::move(nodes_.back()));
        if (result.inserted)
            nodes_.pop_back();
        else
            nodes_.back() = std::move(result.node);
        return result.position->second;
    }
    // Adds an entry with a value that is constructed anew, unless the key exists.
    template <class... Arguments>
    void try_emplace(Map& map, const typename Map::key_type& key, const Arguments&... arguments) {
        if (nodes_.empty()) return (void)map.try_emplace(key, arguments...);
        auto node = std::move(nodes_.back());
        nodes_.pop_back();
        node.key() = key;
        node.mapped() = typename Map::mapped_type(arguments...);
        map.insert(std::move(node));
    }
    // The value lives on, so the caller first releases what it holds.
    void erase(Map& map, typename Map::const_iterator position) {
        if (nodes_.size() < kSpareMax)
            nodes_.push_back(map.extract(position));
        else
            map.erase(position);
    }

  private:
    static constexpr size_t kSpareMax = 256;

    std::vector<typename Map::node_type> nodes_;
};

}  // namespace cinnabar
