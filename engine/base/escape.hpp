// Keeps text that others have written from controlling a terminal or forging a line of a log.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace cinnabar {

enum class LineBreaks : uint8_t { escaped, kept };

// For text. It writes control characters as "\x1b". Tabs and all other characters stay.
std::string inert(std::string_view text, LineBreaks breaks = LineBreaks::escaped);

inline std::string in_quotes(std::string_view text) {
    return "'" + inert(text) + "'";
}

// For bytes. It writes each as "\x1b" that is not printable ASCII, or that is in `besides`. If that
// has the backslash, the bytes can be restored from the result.
std::string printable(std::string_view bytes, std::string_view besides = "");

}  // namespace cinnabar
