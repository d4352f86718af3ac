// What the public options mean for a search, of a mapped file and of a directory alike.
#pragma once

#include <cstdint>

#include "cinnabar/crash.hpp"
#include "crashkit/sim/budget.hpp"

namespace cinnabar::crash {

// Each of them takes all the time that a recovery may have.
inline constexpr uint64_t kHungImagesMax = 3;

inline sim::ExploreOptions budget_of(const Options& options, uint64_t crash_point,
                                     uint64_t pass_images_max) {
    return {.pair_lines_max = options.pair_lines_max,
            .cover_pairs = true,
            .random_images = options.random_images,
            .seed = options.seed + crash_point,
            .point_images_max = options.images_per_crash_point_max,
            .pass_images_max = pass_images_max};
}

// The hung images are among the failing ones.
inline bool has_enough_failures(const Options& options, uint64_t failing, uint64_t hung) {
    return failing >= options.violations_max || hung >= kHungImagesMax;
}

}  // namespace cinnabar::crash
