// Guesses what a mistyped verb or option should have been.
#pragma once

#include <CLI/CLI.hpp>
#include <string>

namespace cinnabar::tool {

// These return "" if nothing is close.
// The result is a whole command. It may be a verb further below: "compare" is "bench compare".
std::string verb_like(const std::string& word, const CLI::App& group);
std::string option_like(const std::string& word, const CLI::App& verb);

}  // namespace cinnabar::tool
