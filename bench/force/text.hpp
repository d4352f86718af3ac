// Cells as text, for the tables and sentences of the report.
#pragma once

#include <string>

#include "force/force_bench.hpp"

namespace cinnabar::bench {

std::string size_text(uint32_t record_bytes);
std::string size_text(const Row& row);

// A group is the cells that differ only in their record size.
std::string group_text(const Cell& cell);
bool same_group(const Cell& a, const Cell& b);

}  // namespace cinnabar::bench
