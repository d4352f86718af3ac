#include "crashkit/sim/budget.hpp"

#include <algorithm>
#include <array>
#include <cmath>
#include <numeric>

#include "base/check.hpp"

namespace cinnabar::sim {

namespace {

// Each level gets an equal share of `total`, and leaves what it does not need to the others. The
// image in which nothing survives comes before all shares.
LevelCounts shares_of(const LevelCounts& images, uint64_t total) {
    CNB_CHECK(total > 0);
    std::array<size_t, kLevels> smallest_first = {};
    std::iota(smallest_first.begin(), smallest_first.end(), 0);
    std::ranges::stable_sort(smallest_first, {}, [&](size_t level) { return images[level]; });
    constexpr auto kBoundary = static_cast<size_t>(Level::boundary);
    LevelCounts shares = {};
    shares[kBoundary] = std::min<uint64_t>(1, images[kBoundary]);
    uint64_t left = total - shares[kBoundary], levels_left = kLevels;
    for (const size_t level : smallest_first) {
        const uint64_t share = std::min(images[level] - shares[level],
                                        left / levels_left + (left % levels_left != 0 ? 1 : 0));
        shares[level] += share;
        left -= share;
        --levels_left;
    }
    return shares;
}

}  // namespace

bool Selection::shows_all_of(const LevelCounts& images) const {
    return std::ranges::equal(shown, images, std::greater_equal());
}

Selection selection_of(const LevelCounts& images, double states_log10,
                       const ExploreOptions& options) {
    LevelCounts wanted = {};
    for (size_t level = 0; level < kLevels; ++level)
        wanted[level] = std::min(images[level], options.images_max[level]);
    const bool has_total = options.point_images_max != UINT64_MAX;
    if (has_total) wanted = shares_of(wanted, options.point_images_max);
    const LevelCounts& selected = has_total ? wanted : options.images_max;
    const double possible = std::round(std::pow(10, states_log10)) - 1;
    // A selection of up to twice the pass is not worth another pass.
    const bool is_partial = std::min(std::accumulate(wanted.begin(), wanted.end(), 0.0), possible) >
                            2 * static_cast<double>(options.pass_images_max);
    return {selected, is_partial ? shares_of(wanted, options.pass_images_max) : selected};
}

}  // namespace cinnabar::sim
