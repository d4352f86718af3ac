// Describes a verb from CLI11's model of it: for people, for the man pages, and for completion.
// CLI11's own layout is not used, because it changes between releases.
//
// A verb's footer consists of paragraphs, which empty lines separate and which are filled anew. A
// first line that ends with a colon is a heading. A line that begins with "- " is an item of a
// list, and continues in indented lines. Another indented line is a row of a table if two spaces
// follow its first word, and otherwise an example, which stays as it is.
#pragma once

#include <CLI/CLI.hpp>
#include <string>

#include "output.hpp"

namespace cinnabar::tool {

// "cinnabar stream add".
std::string command_of(const CLI::App& verb);

// It fits 80 columns.
std::string help_text(const CLI::App& verb);
// The same content, with the keys command, description, usage, verbs and blocks.
Json help_document(const CLI::App& verb);
// A line for each verb below this one, and a line for each long option with its choices.
std::string help_words(const CLI::App& verb);

}  // namespace cinnabar::tool
