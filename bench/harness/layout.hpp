// Fits text and tables to the width of a terminal.
#pragma once

#include <optional>
#include <string>
#include <vector>

namespace cinnabar::bench {

inline constexpr size_t kScreenColumns = 80;

// Returns the width of the terminal at this descriptor, or SIZE_MAX if it is no terminal.
size_t columns_of(int descriptor);

// Breaks each line at spaces, and ends it with a newline. A word that is too long stays whole. A
// line continues after `indent` spaces, which by default are two more than it begins with.
std::string wrapped(const std::string& text, size_t columns = kScreenColumns,
                    std::optional<size_t> indent = {});

// The first line has the headings. A column is aligned left if its first value is a word. If the
// table is too wide, its headings take two lines. If it still is, it continues in further tables,
// which repeat the columns that tell its rows apart.
std::string aligned(const std::vector<std::vector<std::string>>& lines,
                    size_t columns = kScreenColumns);

}  // namespace cinnabar::bench
