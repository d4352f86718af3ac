// The file of --accept, in the forms in which editors and shells save it.
#pragma once

#include <string>
#include <vector>

#include "cinnabar/result.hpp"

namespace cinnabar::crash::command {

// Returns its entries, and none for an empty path. The file may be a pipe.
// Errors: invalid_argument (it is no text, or a line is no cause); not_found; io.
Result<std::vector<std::string>> read_accepted(const std::string& path);

}  // namespace cinnabar::crash::command
