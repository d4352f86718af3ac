// The order in which two stores must become durable, or the reason why no order helps.
#pragma once

#include <cstdint>
#include <string>
#include <utility>

namespace cinnabar::explain {

// Words of a report. Its pattern lacks their data, such as offsets, the numbers of calls and
// printed lines. So one mistake has the same pattern in each operation.
struct Phrase {
    Phrase() = default;
    // NOLINTBEGIN(google-explicit-constructor): plain words are joined to a phrase with `+`.
    Phrase(std::string words) : text(words), pattern(std::move(words)) {}
    Phrase(const char* words) : Phrase(std::string(words)) {}
    // NOLINTEND(google-explicit-constructor)
    static Phrase data(std::string text) {
        Phrase phrase;
        phrase.text = std::move(text);
        return phrase;
    }
    static Phrase data(uint64_t number) { return data(std::to_string(number)); }

    std::string text;
    std::string pattern;
};

inline Phrase operator+(Phrase one, const Phrase& other) {
    one.text += other.text;
    one.pattern += other.pattern;
    return one;
}

// What a lost store must precede.
struct Deadline {
    enum class Kind : uint8_t { unknown, store, acknowledgement, output, end_of_operation };

    Kind kind = Kind::unknown;
    Phrase words;

    static Deadline of_operation(const std::string& number) {
        return {Kind::acknowledgement, "operation " + Phrase::data(number) + " is acknowledged"};
    }
    static Deadline of_output(std::string line) {
        return {Kind::output,
                "'" + Phrase::data(std::move(line)) + "' is printed, and so acknowledged"};
    }
};

struct Order {
    Phrase words;                                       // It is empty if the image was not reduced.
    Deadline::Kind deadline = Deadline::Kind::unknown;  // It stays so if no order helps.

    static Order before(const Phrase& lost, const Deadline& deadline) {
        return {lost + " must be durable before " + deadline.words, deadline.kind};
    }
};

}  // namespace cinnabar::explain
