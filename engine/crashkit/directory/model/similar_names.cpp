#include "crashkit/directory/model/similar_names.hpp"

#include <algorithm>
#include <cctype>
#include <map>
#include <string_view>
#include <utility>

#include "crashkit/trace/paths.hpp"

namespace cinnabar::crash::directory {

namespace {

// mkstemp draws six letters, and Python's tempfile eight.
constexpr size_t kDrawnMin = 6, kDrawnMax = 8;
// A shorter word of the letters a to f, such as "db", is a number only in the name of a directory.
constexpr size_t kHexadecimalNameMin = 7;

bool is_digit(unsigned char letter) {
    return std::isdigit(letter) != 0;
}

std::string without_numbers(const std::string& text, size_t hexadecimal_min) {
    return replace_words(text + '/', [&](std::string word) {
        if (word.size() >= hexadecimal_min &&
            word.find_first_not_of("0123456789abcdefABCDEF") == word.npos)
            word.clear();
        std::erase_if(word, is_digit);
        return word;
    });
}

// People seldom write a letter after a digit, or a capital after a small letter.
bool looks_random(std::string_view letters) {
    return std::ranges::adjacent_find(letters, [](unsigned char one, unsigned char next) {
               return (is_digit(one) && std::isalpha(next) != 0) ||
                      (std::islower(one) != 0 && std::isupper(next) != 0);
           }) != letters.end();
}

// A name without the letters that may have been drawn. They come last, or before an extension.
struct NameTemplate {
    std::string text;
    std::string drawn;
};

NameTemplate template_of(const std::string& name) {
    const size_t dot = name.rfind('.');
    const size_t end = dot != name.npos && name.size() - dot <= kDrawnMin ? dot : name.size();
    if (end <= kDrawnMin) return {name, ""};
    const size_t begin = std::max(end, kDrawnMax + 1) - kDrawnMax;
    return {std::string(name).replace(begin, end - begin, end - begin, '/'),
            name.substr(begin, end - begin)};
}

}  // namespace

SimilarNames::SimilarNames(std::span<const Call> calls) {
    std::set<std::string> names;
    for (const Call& call : calls) names.insert(last_name_of(call.path));
    std::map<std::string, std::set<std::string>> patterns;  // by template
    for (const std::string& name : names) {
        NameTemplate one = template_of(name);
        patterns[one.text].insert(without_numbers(name, kHexadecimalNameMin));
        if (looks_random(one.drawn)) templates_.insert(std::move(one.text));
    }
    std::erase_if(templates_, [&](const std::string& text) { return patterns[text].size() < 2; });
}

std::string SimilarNames::pattern_of_name(const std::string& path) const {
    const std::string name = last_name_of(path);
    const auto drawn_from = templates_.find(template_of(name).text);
    return drawn_from != templates_.end() ? *drawn_from
                                          : without_numbers(name, kHexadecimalNameMin);
}

std::string SimilarNames::pattern_of_path(const std::string& path) const {
    return without_numbers(parent_of(path), 1) + pattern_of_name(path);
}

}  // namespace cinnabar::crash::directory
