// The budget of every search: which images of a crash point are selected, and which of those are
// shown in one pass. A search states its limits in ExploreOptions, and explore() applies them.
#pragma once

#include <cstdint>

#include "crashkit/sim/explore.hpp"

namespace cinnabar::sim {

// A search in passes shows so many images of each crash point first.
inline constexpr uint64_t kFirstPassImages = 8;

constexpr uint64_t next_pass(uint64_t images) {
    constexpr uint64_t kGrowth = 4;
    return images > UINT64_MAX / kGrowth ? UINT64_MAX : images * kGrowth;
}

// The limits of each level at one crash point.
struct Selection {
    LevelCounts selected = {};
    LevelCounts shown = {};  // in this pass

    bool is_partial() const { return shown != selected; }
    bool shows_all_of(const LevelCounts& images) const;
};

// `images` is the result of images_at_most(), and `states_log10` that of the function of that name.
Selection selection_of(const LevelCounts& images, double states_log10,
                       const ExploreOptions& options);

}  // namespace cinnabar::sim
