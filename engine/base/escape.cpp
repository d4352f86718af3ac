#include "base/escape.hpp"

namespace cinnabar {

namespace {

void append_escaped(std::string& out, unsigned byte) {
    constexpr std::string_view kDigits = "0123456789abcdef";
    out += {'\\', 'x', kDigits[byte >> 4], kDigits[byte & 15]};
}

}  // namespace

std::string inert(std::string_view text, LineBreaks breaks) {
    const auto byte_at = [&](size_t at) -> unsigned {
        return at < text.size() ? static_cast<unsigned char>(text[at]) : 0;
    };
    std::string safe;
    for (size_t at = 0; at < text.size(); ++at) {
        // U+0080 to U+009F are control characters too.
        const bool is_c1 = byte_at(at) == 0xC2 && byte_at(at + 1) >= 0x80 && byte_at(at + 1) < 0xA0;
        if (is_c1) ++at;
        const unsigned byte = byte_at(at);
        const bool is_kept = byte == '\t' || (byte == '\n' && breaks == LineBreaks::kept);
        if (is_c1 || byte == 0x7F || (byte < ' ' && !is_kept))
            append_escaped(safe, byte);
        else
            safe += text[at];
    }
    return safe;
}

std::string printable(std::string_view bytes, std::string_view besides) {
    std::string safe;
    for (const char letter : bytes) {
        const auto byte = static_cast<unsigned char>(letter);
        if (byte >= ' ' && byte < 0x7F && besides.find(letter) == std::string_view::npos)
            safe += letter;
        else
            append_escaped(safe, byte);
    }
    return safe;
}

}  // namespace cinnabar
