#include "crashkit/explain/violation.hpp"
#include "crashkit/explain/text.hpp"

#include <algorithm>
#include <cctype>
#include <string_view>
#include <vector>

namespace cinnabar::crash {

std::string_view name_of(ViolationKind kind) {
    switch (kind) {
        case ViolationKind::wrong: return "wrong";
        case ViolationKind::crashed: return "crashed";
        case ViolationKind::hung: return "hung";
        case ViolationKind::out_of_memory: return "out_of_memory";
        case ViolationKind::threw: return "threw";
        case ViolationKind::not_deterministic: return "not_deterministic";
        case ViolationKind::not_idempotent: return "not_idempotent";
        case ViolationKind::oracle_threw: return "oracle_threw";
        case ViolationKind::workload_threw: return "workload_threw";
        case ViolationKind::misuse: return "misuse";
    }
    return "?";
}

}  // namespace cinnabar::crash

namespace cinnabar::explain {

namespace {

// Without words that hold a digit: numbers, and what is written in hex.
std::string without_data(const std::string& text) {
    return crash::replace_words(text, [](const std::string& word) {
        return word.find_first_of("0123456789") == word.npos ? word : "";
    });
}

// The lines by which a user accepts a violation, or looks at its image.
std::string references_of(const crash::Violation& violation) {
    std::string text;
    if (!violation.cause.empty()) text += "  cause: " + violation.cause + "\n";
    if (!violation.bounded_cause.empty())
        text += "  bounded cause: " + violation.bounded_cause + "\n";
    if (!violation.replay.empty()) text += "  replay: " + violation.replay + "\n";
    if (!violation.image_file.empty()) text += "  image: " + violation.image_file + "\n";
    if (!violation.page_file.empty()) text += "  page: " + violation.page_file + "\n";
    if (!violation.not_written.empty()) text += "  not written: " + violation.not_written + "\n";
    return text;
}

}  // namespace

// Without what stands in quotes, which are data. An apostrophe inside of a word is none; one behind
// the letter by which a language marks bytes is (b'...').
std::string without_quoted(const std::string& text, const char* mark) {
    const auto is_letter = [&](size_t at) {
        return at < text.size() && std::isalnum(static_cast<unsigned char>(text[at])) != 0;
    };
    const auto is_mark = [&](size_t at) {
        constexpr std::string_view marks = "brufBRUFL";
        return marks.find(text[at]) != marks.npos && (at == 0 || !is_letter(at - 1));
    };
    std::string out;
    for (size_t at = 0; at < text.size(); ++at) {
        out += text[at];
        if (text[at] != '\'' || (at > 0 && is_letter(at - 1) && !is_mark(at - 1))) continue;
        size_t end = text.find('\'', at + 1);
        while (end != text.npos && is_letter(end + 1)) end = text.find('\'', end + 1);
        if (end == text.npos) continue;
        at = end;
        out += mark;
    }
    return out;
}

bool differ_in_data_alone(const std::string& one, const std::string& other) {
    const auto words = [](const std::string& what) { return without_data(without_quoted(what)); };
    return one.empty() == other.empty() && words(one) == words(other);
}

std::string or_nothing(const std::string& lines) {
    return lines.empty() ? "nothing" : lines;
}

bool is_reducible(crash::ViolationKind kind) {
    return kind != crash::ViolationKind::not_deterministic;
}

bool is_reduced(const crash::Violation& violation) {
    return violation.kind == crash::ViolationKind::hung ? !violation.order.empty()
                                                        : is_reducible(violation.kind);
}

bool is_same_cause(const Cause& one, const Cause& other) {
    const crash::Violation &first = one.violation, &second = other.violation;
    const auto is_inside = [](const crash::Violation& violation) {
        return violation.recovery_crash_point != 0;
    };
    if (first.kind != second.kind || is_inside(first) != is_inside(second)) return false;
    if (first.crash_point == 0 || second.crash_point == 0) return false;  // no image is to blame
    // Any other order fits every failure of its call, so the words must say what has failed.
    if (one.order.words.text == other.order.words.text &&
        one.order.deadline != Deadline::Kind::unknown)
        return true;
    // The words about a wrong answer are the tester's own, and say nothing about the cause.
    return one.order.words.pattern == other.order.words.pattern &&
           (one.order.deadline == Deadline::Kind::end_of_operation ||
            differ_in_data_alone(first.what, second.what));
}

std::string count_text(uint64_t n, const char* what) {
    return std::to_string(n) + " " + what + (n == 1 ? "" : "s");
}

std::string recoveries_text(uint64_t n) {
    return std::to_string(n) + (n == 1 ? " recovery" : " recoveries");
}

std::string details_of(const crash::Violation& violation) {
    // A directory test gives a cause also to a workload that has died or cannot restart.
    if (violation.crash_point == 0 && violation.cause.empty()) return "";
    if (violation.crash_point == 0)
        return "  in: " + violation.where + "\n" + references_of(violation);
    std::string text =
        "  crash at: " + violation.where + ", " + count_text(violation.images, "image") +
        (violation.crash_points > 1 ? " at " + count_text(violation.crash_points, "crash point")
                                    : "") +
        "\n";
    if (!violation.since.empty()) text += "  since: " + violation.since + "\n";
    if (is_reduced(violation)) {
        text += "  minimal lost set: " + or_nothing(violation.lost) + "\n";
        text += "  minimal surviving set: " + or_nothing(violation.survived) + "\n";
    } else {
        text += "  lost: " + or_nothing(violation.lost) + "\n";
    }
    if (!violation.order.empty()) text += "  order: " + violation.order + "\n";
    if (!violation.source.empty()) text += "  source: " + violation.source + "\n";
    if (!violation.fix.empty()) text += "  fix tried: " + violation.fix + "\n";
    return text + references_of(violation);
}

std::string text_of(const crash::Violation& violation) {
    // A recovery's own lines must not pass for lines of the report, and need not be UTF-8.
    const std::string what = crash::replace_characters(violation.what, [](const std::string& one) {
        return one == "\n" ? "\n  | " : utf8_length(one) == 0 ? printable(one) : one;
    });
    return "violation (" + std::string(name_of(violation.kind)) + "): " + what + "\n" +
           details_of(violation);
}

void note_file(const Result<void>& written, const std::string& path,
               std::string crash::Violation::*file, crash::Violation& violation) {
    if (written) {
        violation.*file = path;
        return;
    }
    note(written.error().message, violation);
}

void note(const std::string& not_written, crash::Violation& violation) {
    violation.not_written += (violation.not_written.empty() ? "" : "; ") + not_written;
}

JsonObject json_of(const crash::Violation& violation) {
    const auto file = [](const std::string& path) {
        return path.empty() ? std::string("null") : json_string(path);
    };
    return JsonObject()
        .add("kind", std::string(name_of(violation.kind)))
        .add("what", violation.what)
        .add("crash_point", violation.crash_point)
        .add("recovery_crash_point", violation.recovery_crash_point)
        .add("where", violation.where)
        .add("operations", violation.operations)
        .add("since", violation.since)
        .add("images", violation.images)
        .add("crash_points", violation.crash_points)
        .add("lost", violation.lost)
        .add("survived", violation.survived)
        .add("order", violation.order)
        .add("fix", violation.fix)
        .add("replay", violation.replay)
        .raw("image", file(violation.image_file))
        .raw("page", file(violation.page_file))
        .add("not_written", violation.not_written)
        .add("source", violation.source)
        .add("cause", violation.cause)
        .add("bounded_cause", violation.bounded_cause);
}

}  // namespace cinnabar::explain
