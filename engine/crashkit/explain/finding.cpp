#include "crashkit/explain/finding.hpp"

#include <algorithm>
#include <cstddef>

namespace cinnabar::explain {

namespace {

using sim::PendingLine;
using sim::Unit;

constexpr size_t kLinesInText = 8;

// The first store of the line of which the value misses a word.
const Unit* first_missing(const PendingLine& pending, const sim::Line& value) {
    const Unit* first = nullptr;
    for (size_t word = 0; word < sim::kWordsPerLine; ++word) {
        const Unit* missing = nullptr;  // the first behind the last that left the word so
        bool is_so = pending.durable[word] == value[word];
        for (const Unit& unit : pending.units) {
            if ((unit.mask & 1u << word) == 0) continue;
            const bool will_be_so = unit.value[word] == value[word];
            if (will_be_so)
                missing = nullptr;
            else if (is_so)
                missing = &unit;
            is_so = will_be_so;
        }
        if (missing != nullptr && (first == nullptr || missing->sequence < first->sequence))
            first = missing;
    }
    return first;
}

// The last store of the line that the value needs for one of its words.
const Unit* last_needed(const PendingLine& pending, const sim::Line& value) {
    const Unit* last = nullptr;
    for (size_t word = 0; word < sim::kWordsPerLine; ++word) {
        if (pending.durable[word] == value[word]) continue;
        const auto stored = std::ranges::find_if(pending.units, [&](const Unit& unit) {
            return (unit.mask & 1u << word) != 0 && unit.value[word] == value[word];
        });
        if (stored != pending.units.end() && (last == nullptr || stored->sequence > last->sequence))
            last = &*stored;
    }
    return last;
}

// Of the words in `mask` the first byte, by offset, in which the two differ.
uint64_t first_difference(uint64_t line, uint8_t mask, const sim::Line& one,
                          const sim::Line& other) {
    const auto* these = reinterpret_cast<const std::byte*>(one.data());
    const auto* those = reinterpret_cast<const std::byte*>(other.data());
    for (size_t byte = 0; byte < sim::kLineBytes; ++byte)
        if ((mask & 1u << byte / 8) != 0 && these[byte] != those[byte])
            return line * sim::kLineBytes + byte;
    return line * sim::kLineBytes;
}

// The store of a line that is to blame, and from which byte on.
struct Blamed {
    const Unit* unit = nullptr;
    uint64_t offset = 0;
};

Blamed lost_of(uint64_t line, const PendingLine& pending, const sim::Line& value) {
    const Unit* unit = first_missing(pending, value);
    if (unit == nullptr) return {};
    return {unit, first_difference(line, unit->mask, unit->value, value)};
}

// The word of it that the crash kept: the others may be older, or newer.
Blamed survived_of(uint64_t line, const PendingLine& pending, const sim::Line& value) {
    const Unit* unit = last_needed(pending, value);
    if (unit == nullptr) return {};
    uint8_t kept = unit->mask;
    for (size_t word = 0; word < sim::kWordsPerLine; ++word)
        if (unit->value[word] != value[word]) kept &= static_cast<uint8_t>(~(1u << word));
    return {unit, first_difference(line, kept, value, pending.durable)};
}

// Each call is listed once, in program order, with its first part.
std::string text_of_calls(const std::vector<Blamed>& all, const Describe& describe) {
    std::map<uint64_t, std::vector<Blamed>> calls;
    for (const Blamed& blamed : all) calls[blamed.unit->call].push_back(blamed);
    std::string text;
    size_t count = 0;
    for (const auto& [call, parts] : calls) {
        if (++count > kLinesInText)
            return text + "; and " + std::to_string(calls.size() - kLinesInText) + " more calls";
        const Description first = describe(*parts[0].unit, parts[0].offset % sim::kLineBytes / 8);
        text += (text.empty() ? "" : "; ") + first.call.text + (first.part.empty() ? "" : ", ") +
                first.part + (parts.size() > 1 ? " and more" : "");
    }
    return text;
}

std::string text_of_lines(const std::vector<Blamed>& all, const Names& name) {
    std::string text;
    size_t count = 0;
    for (const Blamed& blamed : all) {
        if (++count > kLinesInText)
            return text + "; and " + std::to_string(all.size() - kLinesInText) + " more lines";
        text += (text.empty() ? "offset " : "; offset ") + std::to_string(blamed.offset) + ", " +
                name(blamed.unit->site);
    }
    return text;
}

}  // namespace

Blame blame(Fate fate, const Lines& lines, const sim::PendingLines& pending, const Names& name,
            const IsUntraced& is_untraced, const Describe& describe) {
    const auto find = fate == Fate::lost ? lost_of : survived_of;
    std::vector<Blamed> all;
    for (const auto& [line, value] : lines)
        if (const Blamed one = find(line, pending.at(line), value); one.unit != nullptr)
            all.push_back(one);
    if (all.empty()) return {};
    const auto sequence = [](const Blamed& one) { return one.unit->sequence; };
    const auto [unit, offset] = fate == Fate::lost ? std::ranges::min(all, {}, sequence)
                                                   : std::ranges::max(all, {}, sequence);
    const Phrase where = describe ? describe(*unit, 0).call : name(unit->site);
    return {
        Finding::Store{offset / sim::kLineBytes, offset, unit->sequence, unit->call, where,
                       !describe, is_untraced(unit->site)},
        describe ? text_of_calls(all, describe) : text_of_lines(all, name),
        std::ranges::any_of(all, [&](const Blamed& one) { return is_untraced(one.unit->site); })};
}

Phrase phrase_of(const Finding::Store& store) {
    if (!store.has_offset) return store.where;
    return (store.is_untraced ? "the data stored " : "") + store.where + " (offset " +
           Phrase::data(store.offset) + ")";
}

std::string text_of(const Fix& fix, Domain domain) {
    const std::string forced = domain == Domain::page   ? "a sync"
                               : domain == Domain::byte ? "a fence"
                                                        : "a flush and a fence";
    if (!fix.lines_after.empty()) return forced + " between the two";
    return forced + (fix.is_untraced ? " " : " after ") + fix.where;
}

}  // namespace cinnabar::explain
