// A set of call numbers, kept as runs. The calls from one node to another are numbered from 1, so
// that the set is one run, or few.
#pragma once

#include <algorithm>
#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "base/small_vector.hpp"

namespace cinnabar::commit {

class CallSet {
  public:
    struct Run {
        uint32_t first = 0;
        uint32_t last = 0;
        friend bool operator==(const Run&, const Run&) = default;
    };

    // False: it was there.
    bool insert(uint32_t number);
    void erase(uint32_t number);
    void merge(const CallSet& other);

    void add(Run run);

    bool empty() const { return runs_.empty(); }
    std::span<const Run> runs() const { return {runs_.begin(), runs_.size()}; }
    bool includes(const CallSet& other) const;
    // "1-3,5"
    std::string text() const;
    friend bool operator==(const CallSet& one, const CallSet& other) {
        return std::ranges::equal(one.runs(), other.runs());
    }

  private:
    void replace(const Run* begin, const Run* end, std::span<const Run> by);

    SmallVector<Run, 1> runs_;  // in order, none touching the next
};

}  // namespace cinnabar::commit
