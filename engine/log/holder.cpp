#include "log/holder.hpp"

#include <algorithm>
#include <tuple>

namespace cinnabar::log {

std::string holder_words(const std::vector<Holding>& holdings, const std::string& asking,
                         uint32_t segments_total) {
    const auto rank = [&](const Holding& holding) {
        return std::tuple(holding.segments, holding.stream == asking);
    };
    const auto most =
        std::max_element(holdings.begin(), holdings.end(),
                         [&](const Holding& a, const Holding& b) { return rank(a) < rank(b); });
    if (most == holdings.end() || most->segments <= 1)
        return "no stream holds more than its active segment; grow the pool";
    const std::string held = "stream '" + most->stream + "' holds " +
                             std::to_string(most->segments) + " of " +
                             std::to_string(segments_total) + " segments: ";
    if (most->oldest_end <= most->mark)
        return held + "a reader pins the oldest of them, LSN " + std::to_string(most->oldest) +
               " to " + std::to_string(most->oldest_end) + "; advance or close the reader";
    if (most->service.empty())
        return held +
               "it has no service, so nothing releases its space; add a service and release "
               "through it";
    return held + "its service '" + most->service + "' retains everything from LSN " +
           std::to_string(most->mark) +
           " on; release what it no longer needs; the oldest of them ends at LSN " +
           std::to_string(most->oldest_end);
}

}  // namespace cinnabar::log
