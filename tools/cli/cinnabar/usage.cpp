#include "usage.hpp"

#include <algorithm>
#include <optional>
#include <set>
#include <string_view>

#include "base/refused_resource.hpp"
#include "help.hpp"
#include "output.hpp"
#include "suggestion.hpp"
#include "user_text.hpp"

namespace cinnabar::tool {

namespace {

constexpr std::string_view kHelpAsJson = "--help=json", kHelpAsWords = "--help=words";

// Before the options are known. The --json of a long run may name a file, which holds no errors.
bool asks_for_json(int argc, char** argv) {
    const std::string_view verb = argc > 1 ? argv[1] : "";
    const bool names_file = verb == "bench" || verb == "log" || verb == "run";
    for (int i = 1; i < argc; ++i) {
        if (argv[i] == kHelpAsJson) return true;
        if (std::string_view(argv[i]) != "--json") continue;
        const std::string_view next = i + 1 < argc ? argv[i + 1] : "-";
        if (!names_file || next.starts_with('-')) return true;
    }
    return false;
}

// As far as CLI11 has understood the verbs.
const CLI::App& parsed_verb(const CLI::App& app) {
    return app.get_subcommands().empty() ? app : parsed_verb(*app.get_subcommands().front());
}

// An option as it is typed, or a positional argument in capitals.
std::string name_of(const std::string& word) {
    return word.starts_with('-') ? word : upper_case(word);
}

// What stands before and behind `middle`; nothing where it does not stand in the text, or in what
// our own checks quote of the user's.
using Halves = std::optional<std::pair<std::string, std::string>>;
Halves split(const std::string& text, const std::string& middle) {
    const size_t at = text.find(middle);
    if (at == text.npos || text.find('\'') < at) return std::nullopt;
    return std::pair(text.substr(0, at), text.substr(at + middle.size()));
}

// CLI11's sentences are not ours; those of our own checks pass as they are. They are told apart by
// their text, since CLI11 names some of them wrongly.
std::string words_of(const CLI::ParseError& error) {
    std::string text = error.what();
    if (const auto halves = split(text, " is required"))
        return name_of(halves->first) + " is missing";
    if (const auto halves = split(text, " not expected: "))
        return "unexpected argument: " + halves->second;
    if (const auto halves = split(text, " = "); halves && text.starts_with("Could not convert: "))
        return halves->first.substr(halves->first.rfind(' ') + 1) + ": '" + halves->second +
               "' is not a valid value";
    if (const auto halves = split(text, " excludes "))
        return name_of(halves->first) + " and " + name_of(halves->second) +
               " cannot be used together";
    for (const char* words : {": At Most 1 required", ": At most 1 required"})
        if (const auto halves = split(text, words))
            return halves->first + " is given more than once";
    if (const auto halves = split(text, ": 1 required "))
        return halves->first + ": its value is missing, " +
               halves->second.substr(0, halves->second.rfind(' '));
    return text;
}

std::string did_you_mean(const std::string& guess) {
    return guess.empty() ? "" : " (did you mean '" + guess + "'?)";
}

// Returns the verb that the first words name, and the position of the word after them.
std::pair<const CLI::App*, int> named_verb(const CLI::App& program, int argc, char** argv) {
    const CLI::App* app = &program;
    int next = 1;
    for (; next < argc; ++next) {
        const auto named = app->get_subcommands(
            [&](const CLI::App* verb) { return verb->get_name() == argv[next]; });
        if (named.empty()) break;
        app = named.front();
    }
    return {app, next};
}

// A word that is no verb, named with the verbs there are; CLI11 would say that one is missing.
std::optional<std::string> unknown_verb(const CLI::App& group, const std::string& word) {
    if (group.get_require_subcommand_min() == 0) return std::nullopt;
    const std::string before = command_of(group);
    if (word.starts_with('-')) {
        if (group.get_option_no_throw(word) != nullptr) return std::nullopt;
        return "'" + before + "' has no option '" + word + "'" +
               did_you_mean(option_like(word, group));
    }
    std::string verbs;
    for (const CLI::App* verb : group.get_subcommands({}))
        verbs.append(verbs.empty() ? "; choose from: " : ", ").append(verb->get_name());
    if (word.empty()) return "missing subcommand after '" + before + "'" + verbs;
    return "unknown subcommand '" + before + " " + word + "'" + verbs +
           did_you_mean(verb_like(word, group));
}

// Names the first unknown option. CLI11 would report its consequences first: the intended option is
// missing, or its value is taken for a positional argument.
std::optional<std::string> unknown_option(const CLI::App& verb) {
    for (const std::string& word : verb.remaining()) {
        if (word == "--") break;
        if (word.size() > 1 && word.starts_with('-'))
            return "unexpected argument: " + word +
                   did_you_mean(option_like(word.substr(0, word.find('=')), verb));
    }
    return std::nullopt;
}

// The words after "--" are another program's.
std::optional<std::string> help_for_programs(const CLI::App& verb, int argc, char** argv) {
    if (std::count(argv, argv + argc, std::string_view("--")) != 0) return std::nullopt;
    if (argv[argc - 1] == kHelpAsJson) return line_of(help_document(verb)) + "\n";
    if (argv[argc - 1] == kHelpAsWords) return help_words(verb);
    return std::nullopt;
}

// Paths, names and commands may begin or end with white space; other values cannot.
void trim_values(CLI::App& app) {
    static const std::set<std::string> kTrimmed = {"ADDRESS", "LINE", "LSN",   "MS",      "N",
                                                   "N,...",   "NS",   "S",     "SECONDS", "SIZE",
                                                   "TID",     "US",   "US,..."};
    for (CLI::Option* option : app.get_options()) {
        const std::string described = option->get_type_name();
        const std::string type = described.substr(0, described.find(':'));
        if (kTrimmed.contains(type) || type.find('|') != std::string::npos)
            option->transform([](const std::string& text) { return trimmed(text); });
    }
    for (CLI::App* verb : app.get_subcommands({})) trim_values(*verb);
}

// What CLI11 found wrong, or the help or version that it was asked for.
ExitCode end_with_parse_error(const CLI::App& program, const CLI::ParseError& error, int argc,
                              char** argv) {
    const CLI::App& verb = parsed_verb(program);
    if (error.get_exit_code() != 0)
        return end_with_usage(unknown_option(verb).value_or(words_of(error)) +
                                  "; see: " + command_of(verb) + " --help",
                              argc, argv);
    const bool is_version = dynamic_cast<const CLI::CallForVersion*>(&error) != nullptr;
    put(is_version ? error.what() + std::string("\n") : help_text(verb));
    return end_with(ExitCode::ok, false);
}

}  // namespace

ExitCode end_with_usage(const std::string& sentence, int argc, char** argv) {
    return end_with(Error{Errc::invalid_argument, sentence, {}, {}}, asks_for_json(argc, argv));
}

void turn_help_into_option(int& argc, char** argv, int at) {
    static std::string as_text = "--help", as_json(kHelpAsJson);
    char** const end = std::remove(argv + at, argv + argc, std::string_view("--json"));
    argv[at] = (end == argv + argc ? as_text : as_json).data();
    std::rotate(argv + at, argv + at + 1, end);
    argc = static_cast<int>(end - argv);
    argv[argc] = nullptr;
}

int run_verb(CLI::App& program, const Chosen& chosen, int argc, char** argv) {
    const auto [verb, next] = named_verb(program, argc, argv);
    const std::string word = next < argc ? argv[next] : "";
    if (word == "help" && verb->get_require_subcommand_min() != 0) {
        turn_help_into_option(argc, argv, next);
        return run_verb(program, chosen, argc, argv);
    }
    if (const auto wrong = unknown_verb(*verb, word.starts_with("--help=") ? "--help" : word))
        return static_cast<int>(end_with_usage(*wrong, argc, argv));
    if (const auto help = help_for_programs(*verb, argc, argv)) {
        put(*help);
        return static_cast<int>(end_with(ExitCode::ok, false));
    }
    trim_values(program);
    try {
        program.parse(argc, argv);
    } catch (const CLI::ParseError& error) {
        return static_cast<int>(end_with_parse_error(program, error, argc, argv));
    }
    const auto code = catch_refusal("go on", [&]() -> Result<ExitCode> { return chosen(); });
    return static_cast<int>(code ? *code : end_with(code.error(), asks_for_json(argc, argv)));
}

}  // namespace cinnabar::tool
