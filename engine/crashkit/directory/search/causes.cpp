#include "crashkit/directory/search/causes.hpp"

#include <fnmatch.h>

#include <sstream>

#include "crashkit/directory/model/call_text.hpp"
#include "crashkit/directory/paths.hpp"
#include "crashkit/explain/violation.hpp"

namespace cinnabar::crash::directory {

// An absolute path depends on the machine and on the recovery's slot.
std::string message_in_cause(const std::string& what) {
    constexpr size_t kEndBytes = 120;
    std::istringstream words(explain::without_quoted(what, "...'"));
    std::string line;
    for (std::string word; words >> word;) {
        if (const size_t slash = word.find('/'); slash != word.rfind('/'))
            word.replace(slash, word.rfind('/') - slash, "...");
        line += (line.empty() ? "" : " ") + word;
    }
    line = printable(explain::without_data(line, "N"), "|*#");
    if (line.size() <= 2 * kEndBytes) return line;
    return line.substr(0, kEndBytes) + "..." + line.substr(line.size() - kEndBytes);
}

std::string call_in_cause(const Recording& recording, size_t call) {
    Call made = recording.calls[call];
    const auto later = std::span(recording.calls).subspan(call + 1);
    const auto rename = std::ranges::find_if(later, [&](const Call& one) {
        return one.action == Call::Action::rename && one.source == made.path;
    });
    const bool is_temporary = rename != later.end() && !recording.is_initial(made.node);
    if (is_temporary) made.path = rename->path;
    if (!made.source.empty()) made.source = "...";
    made.path = made.node == kRoot ? "." : explain::without_data(made.path, "N");
    made.function = made.function.substr(0, made.function.find(" ("));
    return printable(name_of_call(recording, made), "|*") +
           (is_temporary ? " before its rename" : "");
}

bool is_accepted_by(const std::string& entry, const std::string& cause) {
    std::string pattern;
    for (const char letter : entry) pattern += letter == '*' ? "*" : std::string{'\\', letter};
    const size_t end = cause.find(kCauseSeparator, cause.find(kCauseSeparator) + 1);
    return ::fnmatch(pattern.c_str(), cause.c_str(), 0) == 0 ||
           ::fnmatch(pattern.c_str(), cause.substr(0, end).c_str(), 0) == 0;
}

}  // namespace cinnabar::crash::directory
