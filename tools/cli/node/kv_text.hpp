// The forms in which `cinnabar kv` writes and reads keys and values.
#pragma once

#include <string>
#include <string_view>

#include "cinnabar/result.hpp"

namespace cinnabar::tool {

// Writes the bytes to standard output for people. UTF-8 stays. A control character, a backslash and
// any other byte become "\x1b", so the bytes can be restored. Lines and tabs may stay too.
enum class Layout : uint8_t { escaped, kept };
void put_escaped(std::string_view bytes, Layout layout = Layout::escaped);

// Writes a row as one line of JSON, in constant memory. `head` is an object without its closing
// brace. Text goes into "key" and "value", and other bytes into "key_base64" and "value_base64".
void put_json_row(std::string_view head, std::string_view key, std::string_view value);

// Escapes the control characters that JSON allows in a string.
std::string inert_json(std::string_view json);

enum class KeyFormat : uint8_t { text, escaped, base64 };
// Errors: invalid_argument, whose message continues a sentence about the text.
Result<std::string> decode_key(std::string_view text, KeyFormat format);

struct ParsedRow {
    std::string key, value;
};
// Reads a line that put_json_row() or a person has written. Returns nothing if it is blank.
// Errors: invalid_argument; unsupported_version (its schema).
Result<std::optional<ParsedRow>> parse_json_row(std::string_view line);

}  // namespace cinnabar::tool
