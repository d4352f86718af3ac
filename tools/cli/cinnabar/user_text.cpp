#include "user_text.hpp"

namespace cinnabar::tool {

std::string trimmed(std::string_view text) {
    for (size_t before = 0; before != text.size();) {
        before = text.size();
        for (const std::string_view space : {" ", "\t", "\r", "\n", "\u00a0"}) {
            if (text.starts_with(space)) text.remove_prefix(space.size());
            if (text.ends_with(space)) text.remove_suffix(space.size());
        }
    }
    return std::string(text);
}

std::string inert(std::string_view text, LineBreaks breaks) {
    constexpr std::string_view kDigits = "0123456789abcdef";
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
            safe += {'\\', 'x', kDigits[byte >> 4], kDigits[byte & 15]};
        else
            safe += text[at];
    }
    return safe;
}

}  // namespace cinnabar::tool
