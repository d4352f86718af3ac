// Replaces each occurrence of one text in another, in linear time.
#pragma once

#include <string>
#include <string_view>

namespace cinnabar::crash::command {

// `old` must not be empty.
inline std::string replaced(std::string_view text, std::string_view old,
                            std::string_view replacement) {
    std::string result;
    for (size_t at = 0; (at = text.find(old)) != text.npos; text.remove_prefix(at + old.size()))
        result.append(text.substr(0, at)).append(replacement);
    return result.append(text);
}

}  // namespace cinnabar::crash::command
