// Text that people or other programs have written.
#pragma once

#include <string>
#include <string_view>

namespace cinnabar::tool {

// Removes the white space, including no-break spaces, that comes with a pasted value.
std::string trimmed(std::string_view text);

enum class LineBreaks { escaped, kept };

// Writes the control characters that a terminal would obey as "\x1b". Tabs stay.
std::string inert(std::string_view text, LineBreaks breaks = LineBreaks::escaped);

}  // namespace cinnabar::tool
