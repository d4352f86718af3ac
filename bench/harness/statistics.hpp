// Medians and quartiles.
#pragma once

#include <nlohmann/json.hpp>
#include <span>
#include <valarray>

namespace cinnabar::bench {

using Json = nlohmann::json;

// One figure, with a value for each round. `a / b` has the ratio within each round, which does not
// depend on how fast the machine was in that round.
using Series = std::valarray<double>;

struct Quartiles {
    double q1 = 0;
    double median = 0;
    double q3 = 0;
};

// Interpolates linearly: the median of {1, 2, 3, 4} is 2.5, and its first quartile 1.75. Values
// that are not finite are left out. Without values, all three are 0.
Quartiles quartiles(std::span<const double> values);
Quartiles quartiles(const Series& values);

inline double median(const Series& values) {
    return quartiles(values).median;
}

// {"q1": ..., "median": ..., "q3": ...}
void to_json(Json& json, const Quartiles& values);

}  // namespace cinnabar::bench
