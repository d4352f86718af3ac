#include "help.hpp"

#include <algorithm>
#include <cctype>
#include <set>
#include <span>
#include <sstream>
#include <vector>

#include "harness/layout.hpp"
#include "user_text.hpp"

namespace cinnabar::tool {

namespace {

struct HelpBlock {
    enum Kind : uint8_t { heading, paragraph, item, row, example } kind;
    std::string text;
    std::string term = {};  // Only a row has one.
};
using HelpBlocks = std::vector<HelpBlock>;

// CLI11 appends a colon and the descriptions of the option's checks.
std::string value_name_of(const CLI::Option& option) {
    if (option.get_items_expected_max() == 0) return "";
    const std::string described = option.get_type_name();
    const std::string name = described.substr(0, described.find(':'));
    return name == "UINT" || name == "INT" ? "N" : name;
}

// These are the words in lower case of a value such as "every|N|end".
std::string choices_of(const CLI::Option& option) {
    if (value_name_of(option).empty()) return "";
    std::string described = option.get_type_name(), choices;
    std::ranges::replace_if(
        described, [](char c) { return std::string_view("|,:{}").find(c) != std::string::npos; },
        ' ');
    std::istringstream words(described);
    for (std::string word; words >> word;)
        if (std::islower(static_cast<unsigned char>(word[0])) != 0) choices += " " + word;
    return choices;
}

// An option as it is typed, or a positional argument in capitals.
std::string typed_name_of(const CLI::Option& option) {
    if (option.nonpositional()) return option.get_name();
    return upper_case(option.get_name()) + (option.get_items_expected_max() > 1 ? "..." : "");
}

std::vector<const CLI::Option*> shown_options(const CLI::App& verb) {
    return verb.get_options([](const CLI::Option* option) { return !option->get_group().empty(); });
}

std::vector<const CLI::App*> shown_verbs(const CLI::App& verb) {
    return verb.get_subcommands([](const CLI::App* below) { return !below->get_group().empty(); });
}

HelpBlock row_of(const CLI::App& verb, const CLI::Option& option) {
    HelpBlock row = {HelpBlock::row, option.get_description(), typed_name_of(option)};
    if (option.nonpositional()) {
        for (const std::string& letter : option.get_snames())
            if (!option.get_lnames().empty()) row.term.insert(0, "-" + letter + ", ");
        row.term = trimmed(row.term + " " + value_name_of(option));
    }
    // The sets are ordered by address, so the verb gives the order.
    const auto listed = [&](const char* lead, const std::set<CLI::Option*>& others) {
        std::string names;
        for (const CLI::Option* other : shown_options(verb))
            if (std::ranges::count(others, other) != 0)
                names += (names.empty() ? lead : ", ") + typed_name_of(*other);
        return names;
    };
    const std::string rules =
        (option.get_required() && option.nonpositional() ? "; required" : "") +
        listed("; needs ", option.get_needs()) + listed("; not with ", option.get_excludes());
    if (!rules.empty()) row.text += " (" + rules.substr(2) + ")";
    return row;
}

// Adds a row at the end of the table with this heading, which it begins if necessary.
void add_row(HelpBlocks& blocks, const std::string& heading, HelpBlock row) {
    auto at = std::ranges::find_if(blocks, [&](const HelpBlock& block) {
        return block.kind == HelpBlock::heading && block.text == heading;
    });
    if (at == blocks.end()) at = blocks.insert(at, {HelpBlock::heading, heading});
    blocks.insert(std::ranges::find(at + 1, blocks.end(), HelpBlock::heading, &HelpBlock::kind),
                  std::move(row));
}

void add_footer(HelpBlocks& blocks, const std::string& footer) {
    std::istringstream lines(footer);
    bool is_first = true;
    for (std::string line; std::getline(lines, line); is_first = line.empty()) {
        if (line.empty()) continue;
        const bool is_indented = line.starts_with("  ");
        const size_t after_word = line.find(' ', 2);
        if (is_first && line.ends_with(':'))
            blocks.push_back({HelpBlock::heading, line.substr(0, line.size() - 1)});
        else if (line.starts_with("- "))
            blocks.push_back({HelpBlock::item, line.substr(2)});
        else if (!is_first &&
                 blocks.back().kind == (is_indented ? HelpBlock::item : HelpBlock::paragraph))
            blocks.back().text += " " + trimmed(line);
        else if (!is_indented)
            blocks.push_back({HelpBlock::paragraph, line});
        else if (after_word != line.npos && after_word > 2 && line[after_word + 1] == ' ')
            blocks.push_back(
                {HelpBlock::row, trimmed(line.substr(after_word)), line.substr(2, after_word - 2)});
        else
            blocks.push_back({HelpBlock::example, line.substr(2)});
    }
}

HelpBlocks blocks_of(const CLI::App& verb) {
    HelpBlocks blocks;
    for (const bool is_named : {false, true})
        for (const CLI::Option* option : shown_options(verb))
            if (option->nonpositional() == is_named)
                add_row(blocks, is_named ? "Options" : "Arguments", row_of(verb, *option));
    for (const CLI::App* below : shown_verbs(verb))
        add_row(
            blocks,
            upper_case(below->get_group()) == "SUBCOMMANDS" ? "Subcommands" : below->get_group(),
            {HelpBlock::row, below->get_description(), below->get_name()});
    add_footer(blocks, verb.get_footer());
    return blocks;
}

std::string usage_of(const CLI::App& verb) {
    std::string usage = command_of(verb) + " [OPTIONS]";
    for (const CLI::Option* option : shown_options(verb)) {
        if (option->nonpositional()) continue;
        const std::string name = typed_name_of(*option);
        usage += " " + (option->get_required() ? name : "[" + name + "]");
    }
    return usage + (shown_verbs(verb).empty() ? "" : " SUBCOMMAND");
}

// The meanings begin in one column. A term that is too long for it has a line of its own.
std::string table_text(std::span<const HelpBlock> rows) {
    constexpr size_t kTermMax = 24;
    size_t indent = 0;
    for (const HelpBlock& row : rows)
        indent = std::max(indent, (row.term.size() <= kTermMax ? row.term.size() : 0) + 4);
    std::string text;
    for (const HelpBlock& row : rows) {
        std::string lead = "  " + row.term;
        if (row.term.size() > kTermMax) text += std::exchange(lead, "") + "\n";
        lead.resize(indent, ' ');
        text += bench::wrapped(lead + row.text, bench::kScreenColumns, indent);
    }
    return text;
}

}  // namespace

std::string command_of(const CLI::App& verb) {
    const CLI::App* above = verb.get_parent();
    return (above == nullptr ? "" : command_of(*above) + " ") + verb.get_name();
}

std::string help_text(const CLI::App& verb) {
    const auto filled = [](const std::string& text, size_t indent) {
        return bench::wrapped(text, bench::kScreenColumns, indent);
    };
    std::string text = filled(verb.get_description(), 0) + filled("Usage: " + usage_of(verb), 4);
    const HelpBlocks blocks = blocks_of(verb);
    for (auto block = blocks.begin(); block != blocks.end(); ++block) {
        switch (block->kind) {
            case HelpBlock::heading: text += "\n" + filled(block->text + ":", 0); break;
            case HelpBlock::paragraph:
                text += (text.ends_with(":\n") ? "" : "\n") + filled(block->text, 0);
                break;
            case HelpBlock::item: text += filled("- " + block->text, 2); break;
            case HelpBlock::example: text += "  " + block->text + "\n"; break;
            case HelpBlock::row: {
                const auto end = std::find_if(block, blocks.end(), [](const HelpBlock& next) {
                    return next.kind != HelpBlock::row;
                });
                text += table_text({block, end});
                block = end - 1;
            }
        }
    }
    return text;
}

Json help_document(const CLI::App& verb) {
    constexpr std::array kKinds = {"heading", "paragraph", "item", "row", "example"};
    Json out = document();
    out["command"] = command_of(verb);
    out["description"] = verb.get_description();
    out["usage"] = usage_of(verb);
    out["verbs"] = Json::array();
    for (const CLI::App* below : shown_verbs(verb)) out["verbs"].push_back(below->get_name());
    for (const HelpBlock& block : blocks_of(verb))
        out["blocks"].push_back(
            {{"kind", kKinds.at(block.kind)}, {"term", block.term}, {"text", block.text}});
    return out;
}

std::string help_words(const CLI::App& verb) {
    std::string lines;
    for (const CLI::App* below : shown_verbs(verb)) lines += below->get_name() + "\n";
    for (const CLI::Option* option : shown_options(verb))
        for (const std::string& name : option->get_lnames())
            lines += "--" + name + choices_of(*option) + "\n";
    return lines;
}

}  // namespace cinnabar::tool
