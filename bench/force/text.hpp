// Numbers and cells as text, for the tables and sentences of the report.
#pragma once

#include <string>

#include "force/force_bench.hpp"

namespace cinnabar::bench {

// Formats as printf does. The result is cut at 511 characters.
[[gnu::format(printf, 1, 2)]] std::string formatted(const char* format, ...);

// Returns at most four digits and a unit, so that 97 ns and 2.1 ms fit one column.
std::string duration_text(double ns);
std::string factor_text(double ratio);
std::string size_text(uint32_t record_bytes);
std::string size_text(const Row& row);

// A group is the cells that differ only in their record size.
std::string group_text(const Cell& cell);
bool same_group(const Cell& a, const Cell& b);

}  // namespace cinnabar::bench
