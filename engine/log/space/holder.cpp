#include "log/space/holder.hpp"

#include <algorithm>
#include <tuple>

#include "format/node_names.hpp"
#include "pool/catalogue/tables.hpp"

namespace cinnabar::log {

std::string lowest_service(const pool::Space& space, uint32_t stream) {
    const uint64_t lowest = pool::lowest_mark(space, stream);
    for (uint32_t row = 0; row < format::kServiceRows; ++row)
        if (space.catalogue->services[row].stream == stream &&
            pool::mark_of(space, row).value_or(0) == lowest)
            return pool::name_in(space.catalogue->services[row]);
    return "";
}

// It may be as large as the largest one so far, and all that has been logged since. Writers may use
// a part of the pool meanwhile.
uint32_t next_checkpoint_segments(const std::vector<Holding>& holdings, uint32_t segments_total) {
    uint32_t logged = 0, state = 0;
    for (const Holding& holding : holdings) {
        if (holding.stream == format::kNodeStream)
            logged = holding.segments;
        else if (format::is_node_stream(holding.stream))
            state = std::max(state, holding.segments);
    }
    constexpr uint32_t kPart = format::kPoolPartBesideCheckpoint;
    return logged + state + (segments_total + kPart - 1) / kPart;
}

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
