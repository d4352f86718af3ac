// Remembers which stores were made inside a libpmemobj transaction to data that had not been added
// to it. Such a store is no violation by itself, because libpmemobj also keeps volatile data, such
// as locks, in the pool. A report mentions it only if the store is to blame for a violation.
#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <set>
#include <utility>
#include <vector>

namespace cinnabar::crash {

// Words are named by their offset in the file, divided by 8.
class Transactions {
  public:
    // An outermost transaction begins. The `changed` words were stored before it, so they are
    // exempt.
    void begin(const std::vector<uint64_t>& changed) {
        exempt_ = {changed.begin(), changed.end()};
        ranges_.clear();
        has_begun_ = true;
    }

    // The transaction has added or allocated these bytes.
    void add(uint64_t offset, uint64_t length) {
        uint64_t& end = ranges_[offset / 8];
        end = std::max(end, (offset + length + 7) / 8);
    }

    // The `changed` words were stored inside the transaction, and the next store event will hold
    // them.
    void stored(const std::vector<uint64_t>& changed) {
        if (!has_begun_) return;
        auto range = ranges_.begin();
        for (const uint64_t word : changed) {  // Both are in ascending order.
            while (range != ranges_.end() && range->second <= word) ++range;
            const bool is_added = range != ranges_.end() && range->first <= word;
            if (!is_added && !exempt_.contains(word)) unadded_.insert(word);
        }
    }

    std::vector<uint64_t> take_unadded() {
        const std::set<uint64_t> words = std::exchange(unadded_, {});
        return {words.begin(), words.end()};
    }

  private:
    bool has_begun_ = false;
    std::set<uint64_t> exempt_;
    std::map<uint64_t, uint64_t> ranges_;  // from the first word to the end
    std::set<uint64_t> unadded_;
};

}  // namespace cinnabar::crash
