#include "kv_text.hpp"

#include <algorithm>
#include <array>
#include <charconv>
#include <utility>

#include "base/escape.hpp"
#include "base/json.hpp"
#include "record_output.hpp"

namespace cinnabar::tool {

namespace {

// The length of the character at the start, or 0 if it is a control character or is not UTF-8.
size_t printable_length(std::string_view text) {
    const auto first = static_cast<unsigned char>(text.front());
    if (first < 0x80) return first >= ' ' && first != 0x7F ? 1 : 0;
    const size_t length = utf8_length(text);
    const bool is_c1 = length == 2 && first == 0xC2 && static_cast<unsigned char>(text[1]) < 0xA0;
    return is_c1 ? 0 : length;
}

// Writes the printable characters, and calls `escape` for each other byte and for those two.
template <class Escape>
void put_with_escapes(std::string_view bytes, std::array<char, 2> special, const Escape& escape) {
    size_t written = 0;
    for (size_t at = 0; at < bytes.size();) {
        const bool is_special = bytes[at] == special[0] || bytes[at] == special[1];
        if (const size_t length = is_special ? 0 : printable_length(bytes.substr(at))) {
            at += length;
            continue;
        }
        put(bytes.substr(written, at - written));
        put(escape(bytes[at]));
        written = ++at;
    }
    if (written < bytes.size()) put(bytes.substr(written));
}

bool is_text(std::string_view bytes) {
    while (!bytes.empty()) {
        const size_t length = printable_length(bytes);
        if (length == 0 && bytes[0] != '\t' && bytes[0] != '\n' && bytes[0] != '\r') return false;
        bytes.remove_prefix(std::max<size_t>(length, 1));
    }
    return true;
}

void put_member(std::string_view opening, std::string_view bytes) {
    put(opening);
    if (is_text(bytes)) {
        put("\":\"");
        put_with_escapes(bytes, {'"', '\\'}, [](char byte) {
            return std::string{'\\', byte == '\t'   ? 't'
                                     : byte == '\n' ? 'n'
                                     : byte == '\r' ? 'r'
                                                    : byte};
        });
    } else {
        put("_base64\":\"");
        Base64 encoder;
        encoder.put(std::as_bytes(std::span(bytes)));
        encoder.finish();
    }
    put("\"");
}

int base64_digit(char letter) {
    if (letter >= 'A' && letter <= 'Z') return letter - 'A';
    if (letter >= 'a' && letter <= 'z') return letter - 'a' + 26;
    if (letter >= '0' && letter <= '9') return letter - '0' + 52;
    return letter == '+' ? 62 : letter == '/' ? 63 : -1;
}

// The padding may be missing, and lines may be broken as base64(1) does it.
Result<std::string> from_base64(std::string_view text) {
    std::string bytes;
    bytes.reserve(text.size() / 4 * 3 + 2);
    uint32_t bits = 0;
    int count = 0, padding = 0;
    bool is_valid = true;
    for (const char letter : text) {
        if (letter == '=') ++padding;
        if (letter == '=' || letter == '\n' || letter == '\r') continue;
        const int digit = base64_digit(letter);
        is_valid = is_valid && digit >= 0 && padding == 0;
        bits = bits << 6 | static_cast<uint32_t>(digit & 63);
        count += 6;
        if (count < 8) continue;
        count -= 8;
        bytes += static_cast<char>(bits >> count);
    }
    if (is_valid && count != 6 && (bits & ((1U << count) - 1)) == 0 &&
        (padding == 0 || padding == count / 2))
        return bytes;
    return fail(Errc::invalid_argument, "is not base64: encode it as base64(1) does");
}

Result<std::string> from_escapes(std::string_view text) {
    constexpr size_t kEscapeBytes = 4;
    std::string bytes;
    for (size_t at = text.find('\\'); at != std::string_view::npos; at = text.find('\\')) {
        bytes += text.substr(0, at);
        const std::string_view escape = text.substr(at, kEscapeBytes);
        const char* const end = escape.data() + escape.size();
        uint8_t byte = 0;
        if (escape.size() != kEscapeBytes || escape[1] != 'x' ||
            std::from_chars(&escape[2], end, byte, 16).ptr != end)
            return fail(Errc::invalid_argument,
                        "has a backslash that begins no escape: write a byte as \\x00, and a "
                        "backslash as \\x5c");
        bytes += static_cast<char>(byte);
        text.remove_prefix(at + kEscapeBytes);
    }
    return bytes += text;
}

constexpr const char* kRowExample = R"(write each row on one line, as {"key":"a","value":"b"})";

// Takes the events of one line from the parser. It builds no document, and sees a repeated member.
class RowParser final : public nlohmann::json_sax<Json> {
  public:
    Result<std::optional<ParsedRow>> parse(std::string_view line) {
        if (!Json::sax_parse(line, this)) return fail(std::move(error_));
        if (key_ && value_) return ParsedRow{std::move(*key_), std::move(*value_)};
        return fail(Errc::invalid_argument,
                    std::string(key_ ? "\"value\"" : "\"key\"") + " is missing: " + kRowExample);
    }

    bool start_object(size_t /*members*/) override {
        return !std::exchange(is_in_row_, true) || refuse_type();
    }
    bool end_object() override { return true; }
    bool key(std::string& name) override {
        member_ = name;
        target_ = name == "key" || name == "key_base64"       ? &key_
                  : name == "value" || name == "value_base64" ? &value_
                                                              : nullptr;
        if (target_ != nullptr && *target_)
            return refuse(std::string("the row has two ") + (target_ == &key_ ? "keys" : "values") +
                          ": remove one");
        if (target_ != nullptr || name == "schema" || is_label()) return true;
        return refuse("a row has no member " + quoted_member() + ": " + kRowExample);
    }
    bool string(std::string& text) override {
        if (target_ == nullptr) return refuse_type();
        auto bytes = member_.ends_with("_base64") ? from_base64(text) : std::move(text);
        if (!bytes) return refuse(quoted_member() + " " + bytes.error().message);
        *target_ = std::move(*bytes);
        return true;
    }
    bool number_unsigned(uint64_t number) override {
        if (member_ != "schema") return refuse_type();
        return number == 1 || refuse("the row has schema " + std::to_string(number) +
                                         ": import it with the release that exported it",
                                     Errc::unsupported_version);
    }
    bool boolean(bool /*value*/) override { return is_label() || refuse_type(); }
    bool null() override { return refuse_type(); }
    bool number_integer(int64_t /*number*/) override { return refuse_type(); }
    bool number_float(double /*number*/, const std::string& /*text*/) override {
        return refuse_type();
    }
    bool binary(Json::binary_t& /*bytes*/) override { return refuse_type(); }
    bool start_array(size_t /*elements*/) override { return refuse_type(); }
    bool end_array() override { return false; }
    bool parse_error(size_t position, const std::string& /*token*/,
                     const nlohmann::detail::exception& error) override {
        const std::string place = " at byte " + std::to_string(position);
        if (std::string_view(error.what()).find("ill-formed UTF-8") != std::string_view::npos)
            return refuse("it is not UTF-8" + place +
                          ": save the file as UTF-8, and put binary data into \"key_base64\" or "
                          "\"value_base64\"");
        return refuse("it is not valid JSON" + place + ": " + kRowExample +
                      ", without a trailing comma; jq -c joins a row of several lines");
    }

  private:
    // `scan --json` adds these.
    bool is_label() const { return member_ == "emulated" || member_ == "may_be_volatile"; }
    std::string quoted_member() const { return '"' + printable(member_.substr(0, 40)) + '"'; }
    bool refuse_type() {
        if (!is_in_row_)
            return refuse(std::string("it is not a JSON object: ") + kRowExample +
                          "; jq -c '.[]' converts an array");
        return refuse(quoted_member() + (target_ == nullptr
                                             ? " has the wrong type: remove it"
                                             : " is not a string: write it in double quotes"));
    }
    bool refuse(std::string message, Errc code = Errc::invalid_argument) {
        error_ = fail(code, std::move(message)).value();
        return false;
    }

    std::optional<std::string> key_, value_;
    std::optional<std::string>* target_ = nullptr;
    std::string member_;
    bool is_in_row_ = false;
    Error error_;
};

}  // namespace

void put_escaped(std::string_view bytes, Layout layout) {
    put_with_escapes(bytes, {'\\', '\\'}, [layout](char byte) {
        const bool is_kept = layout == Layout::kept && (byte == '\n' || byte == '\t');
        return is_kept ? std::string(1, byte) : printable({&byte, 1}, "\\");
    });
}

void put_json_row(std::string_view head, std::string_view key, std::string_view value) {
    put(head);
    put_member(",\"key", key);
    put_member(",\"value", value);
    put("}\n");
}

std::string inert_json(std::string_view json) {
    std::string safe;
    while (!json.empty()) {
        const size_t length = std::max<size_t>(utf8_length(json), 1);
        // The last byte of such a character is its code.
        safe += printable_length(json) != 0
                    ? std::string(json.substr(0, length))
                    : "\\u00" + printable(json.substr(length - 1, 1)).substr(2);
        json.remove_prefix(length);
    }
    return safe;
}

Result<std::string> decode_key(std::string_view text, KeyFormat format) {
    if (format == KeyFormat::text) return std::string(text);
    return format == KeyFormat::base64 ? from_base64(text) : from_escapes(text);
}

Result<std::optional<ParsedRow>> parse_json_row(std::string_view line) {
    // Files that were joined have a byte order mark on later lines too.
    constexpr std::string_view kByteOrderMark = "\xEF\xBB\xBF";
    if (line.starts_with(kByteOrderMark)) line.remove_prefix(kByteOrderMark.size());
    constexpr std::string_view kSpace = " \t\r\n";
    const size_t first = line.find_first_not_of(kSpace);
    if (first == std::string_view::npos) return std::nullopt;
    // The parser would take a zero byte for the end of the line.
    if (line.find('\0') != std::string_view::npos)
        return fail(Errc::invalid_argument,
                    "it has a zero byte, so the file may be UTF-16 or compressed: save it as "
                    "UTF-8, for example with iconv -f UTF-16 -t UTF-8");
    if (line[first] != '{' && line[first] != '[')
        return fail(
            Errc::invalid_argument,
            std::string("it is not a JSON object: remove titles and comments, and ") + kRowExample);
    auto row = RowParser().parse(line);
    if (!row && line.find('\r', first) < line.find_last_not_of(kSpace))
        return fail(Errc::invalid_argument,
                    "it has a carriage return without a line feed: end the lines with LF or CRLF");
    return row;
}

}  // namespace cinnabar::tool
