#include "suggestion.hpp"

#include <algorithm>
#include <vector>

#include "help.hpp"
#include "user_text.hpp"

namespace cinnabar::tool {

namespace {

// Counts the letters to insert, remove or replace, and the neighbours to swap.
size_t edits_between(const std::string& a, const std::string& b) {
    const size_t width = b.size() + 1;
    std::vector<size_t> table((a.size() + 1) * width);
    const auto at = [&](size_t i, size_t j) -> size_t& { return table[i * width + j]; };
    for (size_t i = 0; i <= a.size(); ++i) {
        for (size_t j = 0; j <= b.size(); ++j) {
            at(i, j) = i == 0 || j == 0
                           ? i + j
                           : std::min({at(i - 1, j) + 1, at(i, j - 1) + 1,
                                       at(i - 1, j - 1) + (a[i - 1] == b[j - 1] ? 0 : 1)});
            if (i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1])
                at(i, j) = std::min(at(i, j), at(i - 2, j - 2) + 1);
        }
    }
    return at(a.size(), b.size());
}

// Keeps the first of the closest names.
class Closest {
  public:
    explicit Closest(const std::string& word)
        : word_(upper_case(word)), edits_(std::max<size_t>(word.size() / 3, 1) + 1) {}

    // "import" is as close to "import-pmemlog", and "benchmark" to "bench", as one wrong letter.
    void consider(const std::string& name, const std::string& answer) {
        const std::string other = upper_case(name);
        size_t edits = edits_between(word_, other);
        if (std::min(word_.size(), other.size()) >= 3 &&
            (other.starts_with(word_) || word_.starts_with(other)))
            edits = std::min<size_t>(edits, 1);
        if (edits >= edits_) return;
        edits_ = edits;
        answer_ = answer;
    }
    const std::string& answer() const { return answer_; }

  private:
    const std::string word_;
    size_t edits_;
    std::string answer_;
};

}  // namespace

std::string verb_like(const std::string& word, const CLI::App& group) {
    Closest closest(word);
    std::vector<const CLI::App*> verbs = group.get_subcommands({});
    for (size_t i = 0; i < verbs.size(); ++i) {
        closest.consider(verbs[i]->get_name(), command_of(*verbs[i]));
        for (const CLI::App* below : verbs[i]->get_subcommands({})) verbs.push_back(below);
    }
    if (group.get_version_ptr() != nullptr)
        closest.consider("version", command_of(group) + " --version");
    return closest.answer();
}

std::string option_like(const std::string& word, const CLI::App& verb) {
    Closest closest(word.substr(std::min(word.find_first_not_of('-'), word.size())));
    for (const CLI::Option* option : verb.get_options())
        for (const std::string& name : option->get_lnames()) closest.consider(name, "--" + name);
    return closest.answer();
}

}  // namespace cinnabar::tool
