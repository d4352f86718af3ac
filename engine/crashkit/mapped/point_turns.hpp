// The order in which a search comes to the crash points of a long recording. Their call stacks take
// turns, so that a rare split or resize is tried before the thousandth plain insert. A walk can
// only go forward, so the order is given as the number of walks that leave a point out.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "crashkit/explain/finding.hpp"
#include "crashkit/mapped/record/events.hpp"
#include "crashkit/search/search.hpp"

namespace cinnabar::crash {

class PointTurns {
  public:
    // It plays the run once. If that fails, the points that it has not seen have no delay.
    PointTurns(const Play& play, const std::optional<explain::Fix>& fix, uint64_t seed);

    uint64_t delay_of(uint64_t point) const { return point < delays_.size() ? delays_[point] : 0; }
    // A place is a call stack with a crash point.
    uint64_t places() const { return places_.size(); }
    uint64_t places_tried(const Search& search) const;

  private:
    std::vector<std::vector<uint64_t>> places_;  // The crash points of each.
    std::vector<uint8_t> delays_;                // By crash point.
};

}  // namespace cinnabar::crash
