// Relates the order of a folder's points to what the clock showed when they were made. The two
// differ after the clock was set back. Errors are thrown.
#pragma once

#include "backup/folder.hpp"

namespace cinnabar::backup {

// What the clock showed at each of the points, lowered so that none is later than the next.
std::vector<Time> ordered_times(const Listing& listing, std::span<const Time> points);

// The point that has this name, or else the one that was the newest when the clock showed `time`.
// Errors: below_low_water (there was none); invalid_argument (there were several).
Time point_at(const Folder& folder, const Listing& listing, PointTime time,
              std::vector<std::string>& notes);

}  // namespace cinnabar::backup
