// Finds the figures in the JSON that the benchmarks write. That JSON does not name its benchmark,
// so the keys of its rows tell which one it is.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cinnabar/result.hpp"
#include "harness/statistics.hpp"

namespace cinnabar::bench {

enum class Unit : uint8_t { per_s, gb_per_s, ns, us, ms, ratio };

struct Figure {
    struct Measured {
        Quartiles value;  // All three are positive.
        size_t rounds = 0;
    };

    std::string key, name;
    Unit unit = Unit::ratio;
    bool is_higher_better = false;
    std::vector<Measured> runs = {};
};

struct ResultRow {
    std::string name;
    std::vector<Figure> figures = {};
    bool has_failed = false;  // In some run it had an error, a rate of 0, or wrong data.
};

struct Results {
    std::string source;     // It names the file in messages.
    std::string benchmark;  // For example, "bench device".
    size_t runs = 0;
    std::map<std::string, std::string> conditions = {};  // All runs agree in these.
    std::vector<ResultRow> rows = {};
};

// Which figures to take: times and rates, or their ratios to a baseline of the same run.
enum class Figures : uint8_t { absolute, relative };

// The text has one JSON document for each run, in UTF-8 or UTF-16.
// Errors: invalid_argument (it is not the results of one benchmark), unsupported_version.
Result<Results> parse_results(std::string text, const std::string& source, Figures which);
// The path "-" is the standard input. Errors: those above, and those of reading a file.
Result<Results> read_results(const std::string& path, Figures which);

}  // namespace cinnabar::bench
