#include "crashkit/command/accepted_file.hpp"

#include <algorithm>
#include <fstream>
#include <sstream>
#include <string_view>

#include "cinnabar/types.hpp"
#include "crashkit/command/replaced.hpp"
#include "os/file.hpp"

namespace cinnabar::crash::command {

namespace {

constexpr size_t kAcceptedBytesMax = size_t{1} << 20;
constexpr std::string_view kByteOrderMark = "\uFEFF", kNoBreakSpace = "\u00A0";

// A cause has only ASCII, so the other characters of a comment need not be kept. Without a byte
// order mark, the zero byte of the first character shows the order.
std::string from_utf16(std::string_view bytes) {
    const size_t high = bytes.starts_with("\xFE\xFF") || bytes[0] == '\0' ? 0 : 1;
    std::string text;
    for (size_t at = 0; at + 1 < bytes.size(); at += 2) {
        const int unit = static_cast<uint8_t>(bytes[at + high]) << 8 |
                         static_cast<uint8_t>(bytes[at + 1 - high]);
        if (unit == 0xFEFF) continue;
        text += unit < 0x80 ? static_cast<char>(unit) : unit == 0xA0 ? ' ' : '?';
    }
    return text;
}

// Files that were joined can have several byte order marks, and several kinds of line ends.
std::string plain_text_of(std::string text) {
    const bool has_mark = text.starts_with("\xFF\xFE") || text.starts_with("\xFE\xFF");
    if (text.size() % 2 == 0 && (has_mark || text.find('\0') != text.npos)) text = from_utf16(text);
    text = replaced(replaced(text, kByteOrderMark, ""), kNoBreakSpace, " ");
    return replaced(replaced(text, "\r\n", "\n"), "\r", "\n");
}

}  // namespace

// A line may be pasted from a report as it is.
Result<std::vector<std::string>> read_accepted(const std::string& path) {
    std::vector<std::string> entries;
    if (path.empty()) return entries;
    std::ifstream file(path, std::ios::binary);
    std::string bytes(kAcceptedBytesMax + 1, '\0');
    if (!file || file.read(bytes.data(), std::ssize(bytes)).bad())
        return os::failed_to("read", path);
    bytes.resize(static_cast<size_t>(file.gcount()));
    const std::string text = plain_text_of(bytes);
    if (bytes.size() > kAcceptedBytesMax || text.find('\0') != text.npos)
        return fail(Errc::invalid_argument, "--accept: '" + path +
                                                "' must be text in UTF-8 or UTF-16, of at most " +
                                                size_text(kAcceptedBytesMax));
    std::istringstream lines(text);
    size_t number = 1;
    for (std::string line; std::getline(lines, line); ++number) {
        line.erase(line.find_last_not_of(" \t") + 1);
        line.erase(0, line.find_first_not_of(" \t"));
        if (line.empty() || line.starts_with('#')) continue;
        for (const std::string_view label : {"cause: ", "bounded cause: ", "accepted: "})
            if (line.starts_with(label)) line.erase(0, line.find_first_not_of(' ', label.size()));
        if (line.find_first_of("|*") == line.npos)
            return fail(Errc::invalid_argument, "--accept: line " + std::to_string(number) +
                                                    " of '" + path +
                                                    "' is no cause; copy the line 'cause' of a "
                                                    "violation, or begin a comment with #");
        entries.push_back(line);
    }
    return entries;
}

}  // namespace cinnabar::crash::command
