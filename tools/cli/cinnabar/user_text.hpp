// Text that people or other programs have written.
#pragma once

#include <string>
#include <string_view>

namespace cinnabar::tool {

// Removes the white space, including no-break spaces, that comes with a pasted value.
std::string trimmed(std::string_view text);
std::string upper_case(std::string text);

}  // namespace cinnabar::tool
