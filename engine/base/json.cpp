#include "base/json.hpp"

#include <algorithm>
#include <cstdio>

namespace cinnabar {

namespace {

// A byte that is no UTF-8 stands in JSON as the letter of this number and its own, of those that
// mean nothing; what has such letters already, byte by byte too.
constexpr unsigned kForBytes = 0xF700;

}  // namespace

size_t utf8_length(std::string_view text) {
    const auto byte = [&](size_t at) { return static_cast<unsigned char>(text[at]); };
    if (text.empty()) return 0;
    const unsigned char first = byte(0);
    if (first < 0x80) return 1;
    if (first < 0xC2 || first > 0xF4) return 0;
    const size_t length = first < 0xE0 ? 2 : first < 0xF0 ? 3 : 4;
    if (text.size() < length) return 0;
    for (size_t at = 1; at < length; ++at)
        if ((byte(at) & 0xC0u) != 0x80) return 0;
    // Longer than need be, a half of a pair, or above the last letter.
    if ((first == 0xE0 && byte(1) < 0xA0) || (first == 0xED && byte(1) >= 0xA0) ||
        (first == 0xF0 && byte(1) < 0x90) || (first == 0xF4 && byte(1) >= 0x90))
        return 0;
    return length;
}

namespace {

// Of a letter of three bytes.
unsigned code_of(std::string_view letter) {
    const auto bits = [&](size_t at, unsigned mask) {
        return static_cast<unsigned char>(letter[at]) & mask;
    };
    return bits(0, 0x0F) << 12 | bits(1, 0x3F) << 6 | bits(2, 0x3F);
}

bool is_for_a_byte(std::string_view letter) {
    return letter.size() == 3 && code_of(letter) >= kForBytes + 0x80 &&
           code_of(letter) <= kForBytes + 0xFF;
}

void append_json_string(std::string& out, std::string_view text) {
    const auto is_plain = [](char letter) {
        return letter >= ' ' && letter <= '~' && letter != '"' && letter != '\\';
    };
    auto at = static_cast<size_t>(std::ranges::find_if_not(text, is_plain) - text.begin());
    out += '"';
    out.append(text, 0, at);
    while (at < text.size()) {
        const size_t length = utf8_length(text.substr(at));
        if (length > 1 && !is_for_a_byte(text.substr(at, length))) {
            out.append(text, at, length);
            at += length;
            continue;
        }
        const char letter = text[at++];
        const auto code = static_cast<unsigned char>(letter);
        char escaped[8];
        if (letter == '"' || letter == '\\') {
            out += '\\';
            out += letter;
        } else if (code < 0x20 || code >= 0x7F) {
            std::snprintf(escaped, sizeof escaped, "\\u%04x",
                          code < 0x80 ? code : kForBytes + code);
            out += escaped;
        } else {
            out += letter;
        }
    }
    out += '"';
}

}  // namespace

std::string json_string(const std::string& text) {
    std::string out;
    append_json_string(out, text);
    return out;
}

std::string bytes_of_json(std::string_view letters) {
    std::string bytes;
    for (size_t at = 0; at < letters.size();) {
        const size_t length = std::max<size_t>(utf8_length(letters.substr(at)), 1);
        const std::string_view letter = letters.substr(at, length);
        if (is_for_a_byte(letter))
            bytes += static_cast<char>(code_of(letter) - kForBytes);
        else
            bytes += letter;
        at += length;
    }
    return bytes;
}

JsonObject& JsonObject::raw(const char* key, const std::string& value) {
    if (!text_.empty()) text_ += ", ";
    append_json_string(text_, key);
    text_ += ": ";
    text_ += value;
    return *this;
}

JsonObject& JsonObject::add(const char* key, double value) {
    char number[64];
    std::snprintf(number, sizeof number, "%.10g", value);
    return raw(key, number);
}

}  // namespace cinnabar
