// Counts how often each key has occurred, in bounded memory: it starts afresh when it is full.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>

namespace cinnabar::ipc {

class Occurrences {
  public:
    // Returns 1 for the first occurrence.
    uint64_t count(uint64_t key) {
        if (counts_.size() == kKeysMax && !counts_.contains(key)) counts_.clear();
        return ++counts_[key];
    }

  private:
    static constexpr size_t kKeysMax = 1024;

    std::map<uint64_t, uint64_t> counts_;
};

}  // namespace cinnabar::ipc
