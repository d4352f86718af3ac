// The keys that have been seen, in bounded memory: the set starts afresh when it is full.
#pragma once

#include <cstddef>
#include <cstdint>
#include <set>

namespace cinnabar::ipc {

class SeenKeys {
  public:
    // Returns true if the key is new.
    bool add(uint64_t key) {
        if (keys_.size() == kKeysMax && !keys_.contains(key)) keys_.clear();
        return keys_.insert(key).second;
    }

  private:
    static constexpr size_t kKeysMax = 1024;

    std::set<uint64_t> keys_;
};

}  // namespace cinnabar::ipc
