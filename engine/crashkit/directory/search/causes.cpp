#include "crashkit/directory/search/causes.hpp"

#include <numeric>
#include <sstream>

#include "crashkit/directory/model/call_text.hpp"
#include "crashkit/directory/model/similar_names.hpp"
#include "crashkit/explain/violation.hpp"
#include "crashkit/trace/paths.hpp"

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

// For each call, the index of the next line of output, rename or removal, or the number of calls.
std::vector<size_t> next_deadlines(const std::vector<Call>& calls) {
    using enum Call::Action;
    std::vector<size_t> next(calls.size(), calls.size());
    for (size_t call = calls.size(); call-- > 1;) {
        const Call::Action action = calls[call].action;
        next[call - 1] =
            action == print || action == rename || action == remove ? call : next[call];
    }
    return next;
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

// Each moment counts once, so it does not matter in how many pieces the program writes.
uint64_t times_unsynced(const Timeline& timeline, size_t blamed) {
    const Recording& recording = timeline.recording();
    const std::vector<Call>& calls = recording.calls;
    const std::vector<size_t> next = next_deadlines(calls);
    const SimilarNames names(calls);
    const std::string pattern = names.pattern_of_path(calls[blamed].path);
    const auto restart =
        static_cast<size_t>(std::ranges::find_if(calls, is_restart) - calls.begin());
    std::set<size_t> missed;
    for (size_t index = 0; index < recording.changes.size(); ++index) {
        const size_t call = recording.changes[index].call, deadline = next[call];
        if (deadline == calls.size() || timeline.durable_at(index) < time_of(deadline) ||
            missed.contains(deadline) || (call < restart) != (blamed < restart))
            continue;
        if (calls[call].action == calls[blamed].action &&
            names.pattern_of_path(calls[call].path) == pattern)
            missed.insert(deadline);
    }
    // A program may rightly leave a call unsynced that it gives up after a failure.
    for (size_t call = 0; call < calls.size(); ++call)
        if (calls[call].action == Call::Action::failure && !is_restart(calls[call]) &&
            next[call] != next[blamed])
            missed.erase(next[call]);
    return missed.size();
}

}  // namespace cinnabar::crash::directory
