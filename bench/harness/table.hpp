// Numbers as text, and tables of JSON rows. So a table shows nothing that the JSON lacks.
#pragma once

#include <string>
#include <vector>

#include "harness/layout.hpp"
#include "harness/statistics.hpp"

namespace cinnabar::bench {

// Formats as printf does. The result is cut at 511 characters.
[[gnu::format(printf, 1, 2)]] std::string formatted(const char* format, ...);
// These have at most four digits, so that 97 ns and 2.1 ms fit one column.
std::string duration_text(double ns);
std::string factor_text(double ratio);
// "1 core", "2 cores".
std::string counted(uint64_t count, const std::string& noun);

// An indented document. Bytes of a path that are not UTF-8 are replaced.
std::string json_text(const Json& json);

// The formats of a cell. Each shows null as "-". Of quartiles, the first two show the median.
std::string as_value(const Json& value);
std::string as_duration(const Json& ns);
std::string as_spread(const Json& quartiles);  // "1.20 (1.10 to 1.35)"

struct Column {
    const char* heading;
    const char* key;
    std::string (*format)(const Json&) = as_value;
};

// Has a line of headings, and a line for each row that has all the keys.
std::string table(const Json& rows, const std::vector<Column>& columns);
// Has a line for each of these keys of an object, with its heading and its quartiles.
std::string listing(const Json& object, const std::vector<Column>& keys);

}  // namespace cinnabar::bench
