// JSON as reports are written in it, and back to the bytes that it was made of.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace cinnabar {

// The length of the UTF-8 character at the start of the text, or 0 if there is none.
size_t utf8_length(std::string_view text);

// UTF-8 stays as it is. What a digest or a path holds need not be that, as JSON must be: a byte
// that is part of none stands as one of the letters U+F780 to U+F7FF, of which it is the low half.
std::string json_string(const std::string& text);

// What a string was made of, of which a parser gives the letters.
std::string bytes_of_json(std::string_view letters);

// `each` gives the JSON of one.
template <class Range, class Each>
std::string json_array(const Range& all, const Each& each) {
    std::string text;
    for (const auto& one : all) text += (text.empty() ? "" : ", ") + each(one);
    return "[" + text + "]";
}

// The members of one JSON object, in order.
class JsonObject {
  public:
    JsonObject& raw(const char* key, const std::string& value);
    JsonObject& add(const char* key, const std::string& value) {
        return raw(key, json_string(value));
    }
    JsonObject& add(const char* key, uint64_t value) { return raw(key, std::to_string(value)); }
    JsonObject& add(const char* key, double value);
    std::string text() const { return "{" + text_ + "}"; }

  private:
    std::string text_;
};

}  // namespace cinnabar
