#include "crashkit/command/answers/script.hpp"

#include <array>
#include <fstream>
#include <sstream>

#include "cinnabar/types.hpp"
#include "crashkit/explain/text.hpp"
#include "os/error.hpp"

namespace cinnabar::crash::command {

namespace {

constexpr size_t kScriptBytesMax = size_t{64} << 20;
constexpr std::string_view kUtf8Mark = "\uFEFF";

}  // namespace

Result<Script> Script::read(const std::string& operations_file, const std::string& queries_file) {
    Script script;
    if (const auto added = script.add("--operations", operations_file); !added)
        return fail(added.error());
    script.operations_ = script.size();
    if (script.operations_ == 0)
        return fail(Errc::invalid_argument,
                    "--operations: '" + operations_file + "' is empty; write one to each line");
    if (queries_file.empty()) return script;
    return script.add("--queries", queries_file).map([&] { return std::move(script); });
}

// The file may be a pipe, so it is read once, and its size is unknown.
Result<void> Script::add(const char* option, const std::string& path) {
    std::ifstream file(path, std::ios::binary);
    if (!file) return os::failed_to("read", path);
    std::string text;
    for (std::array<char, 4096> part = {}; file && text.size() <= kScriptBytesMax;)
        text.append(part.data(), static_cast<size_t>(file.read(part.data(), part.size()).gcount()));
    if (file.bad()) return os::failed_to("read", path);
    if (text.size() > kScriptBytesMax || text.find('\0') != text.npos)
        return fail(Errc::invalid_argument, option + (": '" + path) + "' must be text of at most " +
                                                size_text(kScriptBytesMax) +
                                                "; if it is in UTF-16, save it as UTF-8");
    const char line_end = text.find('\n') == text.npos ? '\r' : '\n';
    std::istringstream lines(text);
    size_t number = 1;
    for (std::string line; std::getline(lines, line, line_end); ++number) {
        if (line.starts_with(kUtf8Mark)) line.erase(0, kUtf8Mark.size());
        line.erase(line.find_last_not_of('\r') + 1);
        if (line.find_first_not_of(" \t") != line.npos) lines_.push_back({number, line + '\n'});
    }
    return {};
}

std::string Script::name_of(size_t index) const {
    return (index < operations_ ? "operation " : "query ") + std::to_string(number_of(index)) +
           " (" + quoted_line(text_of(index)) + ")";
}

std::string Script::input(size_t begin, size_t end, std::optional<size_t> skipped) const {
    std::string input;
    for (size_t index = begin; index < end; ++index)
        if (index != skipped) input += text_of(index);
    return input;
}

// A quote inside becomes an apostrophe, so that the search can tell the data of a message from its
// words.
std::string quoted_line(std::string_view line) {
    constexpr size_t kShownMax = 200;
    if (line.ends_with('\n')) line.remove_suffix(1);
    const auto shown = [](const std::string& one) {
        return one.size() > 1 ? one : one == "'" ? "\u2019" : printable(one);
    };
    return "'" + replace_characters(line.substr(0, kShownMax), shown) +
           (line.size() > kShownMax ? "...'" : "'");
}

}  // namespace cinnabar::crash::command
