#include "crashkit/directory/search/causes.hpp"

#include <fnmatch.h>

#include <numeric>
#include <sstream>

#include "crashkit/directory/model/call_text.hpp"
#include "crashkit/directory/paths.hpp"
#include "crashkit/explain/violation.hpp"

namespace cinnabar::crash::directory {

namespace {

// A hexadecimal word of four letters or more is one number.
std::string with_numbers_hidden(const std::string& text) {
    static constexpr const char* kDigits = "0123456789";
    return replace_words(text, [&](std::string word) {
        if (word.size() >= 4 && word.find_first_of(kDigits) != word.npos &&
            word.find_first_not_of("0123456789abcdefABCDEFx") == word.npos)
            word = "N";
        for (size_t at = 0; (at = word.find_first_of(kDigits, at)) != word.npos;)
            word.replace(at, word.find_first_not_of(kDigits, at) - at, "N");
        return word;
    });
}

// A random name differs between two runs. Its counterpart is the most similar that only `whole`
// has.
std::string counterpart_of(const std::string& path, const Recording& run, const Recording& whole) {
    std::set<std::string> others;
    for (const Call& call : whole.calls)
        if (call.path.size() == path.size()) others.insert(call.path);
    if (others.contains(path)) return path;
    for (const Call& call : run.calls) others.erase(call.path);
    const auto similarity = [&](const std::string& other) {
        return std::inner_product(path.begin(), path.end(), other.begin(), 0, std::plus(),
                                  std::equal_to());
    };
    return others.empty() ? path : std::ranges::max(others, {}, similarity);
}

// The path after the first rename of it, or of a directory above it, that the workload has created.
std::optional<std::string> published_as(const Recording& whole, const std::string& path) {
    for (const Call& call : whole.calls)
        if (call.action == Call::Action::rename && !whole.is_initial(call.node))
            if (const auto below = relative_to(call.source, path)) return joined(call.path, *below);
    return std::nullopt;
}

}  // namespace

// An absolute path depends on the machine and on the recovery's slot.
std::string message_in_cause(const std::string& what) {
    constexpr size_t kEndBytes = 120;
    std::string text = what;
    std::ranges::replace(text, '"', '\'');
    std::istringstream words(explain::without_quoted(text, "...'"));
    std::string line;
    for (std::string word; words >> word;) {
        if (const size_t slash = word.find('/'); slash != word.rfind('/'))
            word.replace(slash, word.rfind('/') - slash, "...");
        line += (line.empty() ? "" : " ") + word;
    }
    line = printable(with_numbers_hidden(line), "|*#");
    if (line.size() <= 2 * kEndBytes) return line;
    return line.substr(0, kEndBytes) + "..." + line.substr(line.size() - kEndBytes);
}

std::string call_in_cause(const Recording& recording, size_t call, const Recording& whole) {
    Call made = recording.calls[call];
    const auto published = recording.is_initial(made.node)
                               ? std::nullopt
                               : published_as(whole, counterpart_of(made.path, recording, whole));
    if (!made.source.empty()) made.source = "...";
    made.path = made.node == kRoot ? "." : with_numbers_hidden(published.value_or(made.path));
    made.function = made.function.substr(0, made.function.find(" ("));
    return printable(name_of_call(recording, made), "|*") + (published ? " before its rename" : "");
}

bool is_accepted_by(const std::string& entry, const std::string& cause) {
    std::string pattern;
    for (const char letter : entry) pattern += letter == '*' ? "*" : std::string{'\\', letter};
    const size_t end = cause.find(kCauseSeparator, cause.find(kCauseSeparator) + 1);
    const std::string start = cause.substr(0, end);
    return ::fnmatch(pattern.c_str(), cause.c_str(), 0) == 0 ||
           (!start.ends_with(kNoLostCall) && ::fnmatch(pattern.c_str(), start.c_str(), 0) == 0);
}

}  // namespace cinnabar::crash::directory
