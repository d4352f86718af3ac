// The workload of a test with --operations. It gives the program one line at a time, and prints a
// line of its own between two operations. So the output before a crash point tells which operation
// was in flight, although the program may answer with any number of lines, and may buffer them.
//
// An operation is over when the program has read the first byte of the next line, which it cannot
// execute yet. A program may also read ahead. So it must also be back at its input, and have
// answered or be idle.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "crashkit/command/answers/script.hpp"

namespace cinnabar::crash::command {

// It is printed when the program first reads. Each later line has the number of an operation.
inline constexpr std::string_view kStartLine = "start";

// It leaves out the queries, which may change the data too. The program writes its answers to the
// descriptor. Returns its status as waitpid gives it. Errors: io.
Result<int> feed_one_by_one(const std::vector<std::string>& command, const Script& script,
                            int answers);

// How many operations were over when the feeder had printed this. It is nothing before the start.
std::optional<size_t> operations_over(std::string_view printed);

}  // namespace cinnabar::crash::command
