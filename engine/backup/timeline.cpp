#include "backup/timeline.hpp"

#include <algorithm>

namespace cinnabar::backup {

std::vector<Time> ordered_times(const Listing& listing, std::span<const Time> points) {
    std::vector<Time> times(points.size());
    Time next = kTimeMax;
    for (size_t index = points.size(); index-- != 0;)
        times[index] = next = std::min(next, listing.clock_of(points[index]));
    return times;
}

// A clock that jumps and comes back passes each time in between twice, without showing it. Such a
// jump is known by a point that is in the future, or before the first one.
Time point_at(const Folder& folder, const Listing& listing, PointTime time,
              std::vector<std::string>& notes) {
    const std::vector<Time>& points = listing.points;
    const auto named = std::ranges::lower_bound(points, time, {}, point_time);
    if (named != points.end() && point_time(*named) == time) return *named;
    const Time now = clock_now(), first = listing.clock_of(points.front());
    std::vector<Time> likely, at_jumps;
    for (size_t index = 0; index < points.size(); ++index) {
        const bool is_last = index + 1 == points.size();
        const Time made = listing.clock_of(points[index]);
        const Time next = is_last ? 0 : listing.clock_of(points[index + 1]);
        if (point_time(made) > time || (!is_last && point_time(next) <= time)) continue;
        const bool is_jump = next > now || (made < first && first <= now);
        (is_jump ? at_jumps : likely).push_back(points[index]);
    }
    const std::vector<Time>& found = likely.empty() ? at_jumps : likely;
    if (found.empty())
        throw_error(Errc::below_low_water, time_text(time) + " is before the first point of " +
                                               quoted(folder.root()) + ", which is " +
                                               text_of(points.front()) + "; choose a later time");
    if (found.size() > 1) {
        std::string names;
        for (const Time point : found) names += (names.empty() ? "" : " or ") + text_of(point);
        throw_error(Errc::invalid_argument,
                    time_text(time) + " is ambiguous, because the clock was set back while " +
                        quoted(folder.root()) + " was written; name the point instead: " + names);
    }
    if (!likely.empty() && !at_jumps.empty())
        notes.push_back("the clock has jumped, so " + time_text(time) +
                        " may also mean the point of " + text_of(at_jumps.back()));
    if (listing.clocks.contains(found.front()))
        notes.push_back("the point of " + text_of(found.front()) + " was made at " +
                        text_of(listing.clock_of(found.front())) +
                        " by the clock, which was behind an earlier point");
    return found.front();
}

}  // namespace cinnabar::backup
