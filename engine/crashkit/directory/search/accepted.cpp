#include "crashkit/directory/search/accepted.hpp"

#include <fnmatch.h>

#include <algorithm>
#include <charconv>
#include <set>

#include "crashkit/directory/search/causes.hpp"
#include "crashkit/explain/violation.hpp"
#include "crashkit/trace/paths.hpp"

namespace cinnabar::crash::directory {

namespace {

constexpr std::string_view kBoundBegins = " | unsynced at most ";

std::optional<uint64_t> bound_in(const std::string& text) {
    const size_t at = text.rfind(kBoundBegins);
    if (at == text.npos) return std::nullopt;
    uint64_t bound = 0;
    const auto parsed =
        std::from_chars(text.data() + at + kBoundBegins.size(), text.data() + text.size(), bound);
    return parsed.ec == std::errc() ? std::optional(bound) : std::nullopt;
}

bool matches_cause(const std::string& entry, const std::string& cause) {
    std::string pattern;
    for (const char letter : entry) pattern += letter == '*' ? "*" : std::string{'\\', letter};
    const size_t end = cause.find(kCauseSeparator, cause.find(kCauseSeparator) + 1);
    const std::string start = cause.substr(0, end);
    return ::fnmatch(pattern.c_str(), cause.c_str(), 0) == 0 ||
           (!start.ends_with(kNoLostCall) && ::fnmatch(pattern.c_str(), start.c_str(), 0) == 0);
}

// Such an entry has no word, or only what all causes have in common. No cause has the byte 1.
bool matches_everything(const std::string& entry) {
    constexpr size_t kWordLettersMin = 3;
    size_t longest = 0;
    replace_words(entry, [&](const std::string& word) {
        longest = std::max(longest, word.size());
        return word;
    });
    return (entry.find('*') != entry.npos && longest < kWordLettersMin) ||
           matches_cause(entry, "\1 | lost: \1 | \1") || matches_cause(entry, "\1 | lost: \1 '\1'");
}

}  // namespace

std::string with_bound(const std::string& cause, uint64_t size) {
    return std::string(cause).append(kBoundBegins) + explain::count_text(size, "time");
}

uint64_t size_of(const Violation& violation) {
    return bound_in(violation.bounded_cause).value_or(0);
}

// A report shows a cause both with and without its bound. If both were copied, the bound holds.
AcceptedCauses::AcceptedCauses(const std::vector<std::string>& entries) {
    std::set<std::string> bounded;
    for (const std::string& text : entries) {
        const auto bound = bound_in(text);
        const std::string pattern = bound ? text.substr(0, text.rfind(kBoundBegins)) : text;
        if (bound) bounded.insert(pattern);
        if (matches_everything(pattern))
            ignored_.push_back(text);
        else
            entries_.push_back({text, pattern, bound.value_or(kUnbounded)});
    }
    std::erase_if(entries_, [&](const Entry& entry) { return bounded.contains(entry.text); });
}

std::optional<uint64_t> AcceptedCauses::bound_on(const std::string& cause) const {
    std::optional<uint64_t> bound;
    for (const Entry& entry : entries_)
        if (matches_cause(entry.pattern, cause)) bound = std::max(bound.value_or(0), entry.bound);
    return bound;
}

bool AcceptedCauses::accepts(const Violation& violation) const {
    const auto bound = bound_on(violation.cause);
    return bound && size_of(violation) <= *bound;
}

std::vector<std::string> AcceptedCauses::unmatched_by(
    const std::vector<Violation>& accepted) const {
    std::vector<std::string> unmatched;
    for (const Entry& entry : entries_)
        if (std::ranges::none_of(accepted, [&](const Violation& one) {
                return matches_cause(entry.pattern, one.cause);
            }))
            unmatched.push_back(entry.text);
    return unmatched;
}

std::vector<Remark> AcceptedCauses::remarks_on(const Report& report) const {
    std::vector<Remark> remarks;
    if (!ignored_.empty())
        remarks.push_back(
            {"an entry that would accept every violation is ignored", in_quotes(ignored_[0])});
    for (const Violation& one : report.violations)
        if (const auto bound = bound_on(one.cause); bound && size_of(one) > *bound)
            remarks.push_back({"an accepted violation has grown from " + std::to_string(*bound) +
                                   " to " + std::to_string(size_of(one)),
                               one.cause});
    for (const Violation& one : report.accepted) {
        if (size_of(one) == 0)
            remarks.push_back({"an accepted violation was found in " +
                                   explain::count_text(one.images, "image") +
                                   "; it may have grown, because no entry bounds that number",
                               one.cause});
        if (!one.bounded_cause.empty() && bound_on(one.cause) == kUnbounded)
            remarks.push_back(
                {"an accepted violation may have grown, because its entry has no "
                 "bound; this entry accepts only its present size",
                 one.bounded_cause});
    }
    return remarks;
}

}  // namespace cinnabar::crash::directory
