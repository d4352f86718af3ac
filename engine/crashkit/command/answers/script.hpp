// The lines that a program is fed: its operations, followed by its queries.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <vector>

#include "cinnabar/result.hpp"

namespace cinnabar::crash::command {

class Script {
  public:
    // The second path may be empty. Empty lines are left out. Errors: not_found, io,
    // invalid_argument (a file is too large or not text, or there is no operation).
    static Result<Script> read(const std::string& operations_file, const std::string& queries_file);

    size_t operations() const { return operations_; }
    size_t size() const { return lines_.size(); }
    // It ends with a line break.
    const std::string& text_of(size_t index) const { return lines_.at(index).text; }
    // The line's number in its file, from 1.
    size_t number_of(size_t index) const { return lines_.at(index).number; }
    // "operation 12 ('put a 1')" or "query 1 ('get a')".
    std::string name_of(size_t index) const;
    std::string input(size_t begin, size_t end, std::optional<size_t> skipped = {}) const;

  private:
    struct Line {
        size_t number = 0;
        std::string text;
    };

    Result<void> add(const char* option, const std::string& path);

    std::vector<Line> lines_;
    size_t operations_ = 0;
};

// A line of a program or of its script, for a report.
std::string quoted_line(std::string_view line);

}  // namespace cinnabar::crash::command
