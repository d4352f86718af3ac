// The earliest crash point at which a violation is there: with the fewest operations begun, since a
// workload cannot be made shorter, but cut. Crash points are visited in their order, so an earlier
// one counts only where the search has left images out; those that the violation's own lines make
// are then tried there in a run for them alone.
#pragma once

#include <cstdint>
#include <functional>
#include <set>
#include <string>

#include "crashkit/explain/finding.hpp"
#include "crashkit/sim/image.hpp"

namespace cinnabar::explain {

// "operation 1 (crash point 6); no earlier crash point fails so, ..."; `begun`: of which operation
// that is, or nothing where nobody knows.
std::string since_text(uint64_t crash_point, const std::string& begun, bool all_tried);

// What such a run looks at: images of these lines, before this crash point.
struct Earlier {
    std::set<uint64_t> lines;
    uint64_t before = 0;

    // A finding that blames no store adds nothing.
    void add(const Finding& finding, uint64_t crash_point);
};

// Shows the images of a crash in which all that is pending survives, or nothing does, but for all
// of the lines, or for one of them in each of its representative contents; until `visit` returns
// false.
void show_earlier(const std::set<uint64_t>& lines, const sim::PendingLines& pending,
                  sim::Image& image, const std::function<bool()>& visit);

}  // namespace cinnabar::explain
