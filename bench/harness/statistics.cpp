#include "harness/statistics.hpp"

#include <algorithm>
#include <cmath>
#include <vector>

namespace cinnabar::bench {

Quartiles quartiles(std::span<const double> values) {
    std::vector<double> sorted(values.begin(), values.end());
    std::erase_if(sorted, [](double value) { return !std::isfinite(value); });
    if (sorted.empty()) return {};
    std::ranges::sort(sorted);
    const auto at = [&](double fraction) {
        const double position = fraction * static_cast<double>(sorted.size() - 1);
        const auto below = static_cast<size_t>(position);
        return std::lerp(sorted[below], sorted[std::min(below + 1, sorted.size() - 1)],
                         position - static_cast<double>(below));
    };
    return {at(0.25), at(0.5), at(0.75)};
}

Quartiles quartiles(const Series& values) {
    return quartiles(std::span(std::begin(values), values.size()));
}

void to_json(Json& json, const Quartiles& values) {
    json = {{"q1", values.q1}, {"median", values.median}, {"q3", values.q3}};
}

}  // namespace cinnabar::bench
