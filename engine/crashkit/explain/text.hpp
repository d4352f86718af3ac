// Prepares the text of a program under test for a terminal, a page or a comparison.
#pragma once

#include <algorithm>
#include <cctype>
#include <string>
#include <string_view>
#include <utility>

#include "base/escape.hpp"
#include "base/json.hpp"

namespace cinnabar::crash {

// `replace` gets each UTF-8 character, and each byte that is part of none.
std::string replace_characters(std::string_view text, const auto& replace) {
    std::string out;
    for (size_t at = 0, length = 0; at < text.size(); at += length) {
        length = std::max<size_t>(utf8_length(text.substr(at)), 1);
        out += replace(std::string(text.substr(at, length)));
    }
    return out;
}

// `replace` gets each sequence of letters and digits, and must leave an empty one empty.
std::string replace_words(std::string_view text, const auto& replace) {
    std::string out, word;
    for (const char letter : text) {
        if (std::isalnum(static_cast<unsigned char>(letter)) != 0)
            word += letter;
        else
            out += replace(std::exchange(word, "")) + letter;
    }
    return out + replace(word);
}

// For HTML and XML. XML 1.0 cannot hold most control characters, U+FFFE or U+FFFF, not even as
// references. It turns a literal line break in an attribute into a space.
inline std::string markup_text(std::string_view text, const char* line_break = "\n") {
    return replace_characters(text, [&](const std::string& letter) -> std::string {
        switch (letter[0]) {
            case '<': return "&lt;";
            case '>': return "&gt;";
            case '&': return "&amp;";
            case '"': return "&quot;";
            case '\n': return line_break;
            case '\t': return "&#9;";
            default: break;
        }
        const bool is_kept = letter.size() > 1 && letter != "\uFFFE" && letter != "\uFFFF";
        return is_kept ? letter : printable(letter);
    });
}

}  // namespace cinnabar::crash
