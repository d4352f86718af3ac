// How a budget of images is shared among the levels of a crash point: each has an equal share, and
// what it does not need the others have. One image comes before all others: that in which nothing
// survives.
#pragma once

#include <cstdint>

#include "crashkit/sim/explore.hpp"

namespace cinnabar::crash {

// A search in passes tries so many images of each crash point first, and then this factor more.
inline constexpr uint64_t kFirstPassImages = 8;
inline constexpr uint64_t kPassGrowth = 4;

// `images`: how many each level has, or more; `max`: 1 or more.
sim::LevelCounts shares(const sim::LevelCounts& images, uint64_t max);

}  // namespace cinnabar::crash
