#include "crashkit/command/answers/equivalence.hpp"

#include <algorithm>
#include <vector>

#include "base/throwing.hpp"

namespace cinnabar::crash::command {

namespace {

size_t lines_in(std::string_view text) {
    return static_cast<size_t>(std::ranges::count(text, '\n'));
}

size_t equal_bytes_of(std::string_view one, std::string_view other) {
    return static_cast<size_t>(std::ranges::mismatch(one, other).in1 - one.begin());
}

size_t equal_lines_of(std::string_view one, std::string_view other) {
    return lines_in(one.substr(0, equal_bytes_of(one, other)));
}

std::string_view after_lines(std::string_view text, size_t lines) {
    for (; lines > 0; --lines) text.remove_prefix(std::min(text.find('\n'), text.size() - 1) + 1);
    return text;
}

// The first difference between two texts.
class Difference {
  public:
    Difference(std::string_view one, std::string_view other) : line_(equal_lines_of(one, other)) {
        constexpr size_t kColumnMax = 120, kContext = 40;
        const size_t column = equal_bytes_of(after_lines(one, line_), after_lines(other, line_));
        first_column_ = column > kColumnMax ? column - kContext : 0;
    }

    size_t line() const { return line_; }
    // That line of a text. A long one is shown from near the difference.
    std::string in(std::string_view text) const {
        text = after_lines(text, line_);
        if (text.empty()) return "nothing";
        text = text.substr(0, text.find('\n'));
        if (first_column_ == 0 || first_column_ >= text.size()) return quoted_line(text);
        return quoted_line("..." + std::string(text.substr(first_column_)));
    }

  private:
    size_t line_;
    size_t first_column_ = 0;
};

[[noreturn]] void give_no_verdict(const std::string& reason) {
    throw_error(Errc::invalid_argument, "there is no verdict, because " + reason);
}

}  // namespace

Equivalence::Equivalence(const Script& script, CleanRuns& runs) : script_(script), runs_(runs) {
    require_determinism();
    require_restart();
    require_dependence();
}

void Equivalence::require_determinism() {
    const Answers& first = runs_.whole();
    constexpr int kShellCodesMin = 126;  // These stand for a failure to start, or for a signal.
    if (first.end != Answers::End::exit || first.number >= kShellCodesMin)
        give_no_verdict("the program " + first.end_and_reason() + " without a crash");
    if (first.output.empty())
        give_no_verdict("the program prints no answer, and " + first.end_and_reason() +
                        "; add --queries that print its data");
    const Answers second = runs_.run(script_.input(0, script_.size()));
    if (const Difference difference(first.output, second.output); first.output != second.output)
        give_no_verdict("two runs without a crash differ: line " +
                        std::to_string(difference.line() + 1) + " of the output is first " +
                        difference.in(first.output) + ", and then " + difference.in(second.output) +
                        "; leave out times, random numbers and unordered results");
    if (!first.ends_like(second))
        give_no_verdict("two runs without a crash differ: the program first " +
                        first.end_and_reason() + ", and then " + second.end_and_reason());
}

// Otherwise every image would fail, and the report would blame a store for it.
void Equivalence::require_restart() {
    const Answers answers = runs_.restarted(script_.operations(), {});
    const std::string &output = answers.output, &whole = runs_.whole().output;
    const std::string greeting(
        output.begin(),
        std::mismatch(output.rbegin(), output.rend(), whole.rbegin(), whole.rend()).first.base());
    // Without input, it prints its greeting and what it says at its end, but no answer.
    const std::string idle = runs_.restart("").output;
    if (idle.starts_with(greeting) || lines_in(greeting) < lines_in(idle)) greeting_ = greeting;
    if (const std::string wrong = verdict_on(answers, script_.operations()); !wrong.empty())
        give_no_verdict("the program fails after a clean exit and a restart: " + wrong +
                        "; it must keep all its state in the tested path or in its arguments, and "
                        "no operation may end it");
}

// Answers that are the same after the loss of everything would pass every image.
void Equivalence::require_dependence() {
    for (size_t next = script_.operations();; next /= 2) {
        runs_.run("");
        const Answers answers = runs_.restart(script_.input(next, script_.size()));
        if (const Comparison lost = compare(answers, next); lost.got != lost.wanted) return;
        if (next <= 1) break;
    }
    give_no_verdict(
        "the answers are the same even if the earlier operations are lost; add --queries that "
        "print the program's data");
}

// A program may greet before its first answer, in other words than at its first start. The greeting
// is what came before it read anything. If it buffers its output, only the usual length is known.
std::vector<std::string_view> Equivalence::without_greeting(const Answers& answers) {
    const std::string_view output = answers.output;
    std::vector candidates{output.substr(answers.bytes_before_input), output};
    const std::string first_greeting = runs_.whole().output.substr(0, runs_.offset_of(0));
    for (const std::string& known : {greeting_, first_greeting})
        if (output.starts_with(known)) candidates.push_back(output.substr(known.size()));
    if (answers.bytes_before_input > 0 || greeting_.empty()) return candidates;
    const size_t most = lines_in(greeting_) + (greeting_.ends_with('\n') ? 0 : 1);
    for (size_t lines = most; lines > 0; --lines) candidates.push_back(after_lines(output, lines));
    return candidates;
}

Equivalence::Comparison Equivalence::compare(const Answers& answers, size_t next,
                                             CleanRuns::Skipped skipped) {
    const size_t known_offset = runs_.offset_of(next, skipped);
    const Answers& clean = runs_.whole(skipped);
    const std::string_view whole = clean.output;
    const size_t offset = std::min(known_offset, whole.size());
    const std::string_view wanted = whole.substr(offset);
    // An exit code may stand for an error in an operation before the crash.
    const bool ends_alike = answers.ends_well() || answers.ends_like(clean);
    const std::vector<std::string_view> candidates = without_greeting(answers);
    const bool is_asked_nothing = next == script_.size() && wanted.empty();
    if (is_asked_nothing || std::ranges::count(candidates, wanted) != 0)
        return {skipped, wanted, wanted, ends_alike};
    // The offset may be too large. A restart without a crash then has the longer answers too.
    for (const std::string_view got : candidates)
        if (got.ends_with(wanted) && whole.ends_with(got) &&
            runs_.restarted(next, skipped).output.ends_with(got))
            return {skipped, got, got, ends_alike};
    const size_t line_start = whole.substr(0, offset).rfind('\n') + 1;
    Comparison closest{skipped, candidates[0], wanted, ends_alike};
    for (const std::string_view got : candidates) {
        const bool has_whole_line = got.starts_with(whole.substr(line_start, offset - line_start));
        const std::string_view allowed = has_whole_line ? whole.substr(line_start) : wanted;
        if (equal_bytes_of(got, allowed) > equal_bytes_of(closest.got, closest.wanted))
            closest = {skipped, got, allowed, ends_alike};
    }
    return closest;
}

std::string Equivalence::verdict_on(const Answers& answers, Over over) {
    const Comparison done = compare(answers, next_of(over));
    if (done.passes()) return {};
    const std::optional<Comparison> skipped =
        is_in_flight(over) ? std::optional(compare(answers, next_of(over), over)) : std::nullopt;
    if (skipped && skipped->passes()) return {};
    const bool is_skipped_closer =
        skipped && done.got != done.wanted &&
        (skipped->got == skipped->wanted ||
         equal_bytes_of(skipped->got, skipped->wanted) > equal_bytes_of(done.got, done.wanted));
    const Comparison& closest = is_skipped_closer ? *skipped : done;
    const std::string crash = !over     ? " after a crash during its start"
                              : skipped ? " after a crash during " + script_.name_of(*over)
                                        : "";
    // The output of a program that has died ends anywhere.
    if (closest.got == closest.wanted ||
        (!closest.ends_alike && closest.wanted.starts_with(closest.got)))
        return "the program " + answers.end_and_reason() + crash;
    const Difference difference(closest.got, closest.wanted);
    std::string wrong = question_of(closest) + " is answered with " + difference.in(closest.got) +
                        crash + "; allowed is " + difference.in(done.wanted);
    if (skipped)
        wrong += " if that was done, or " + difference.in(skipped->wanted) + " if it was skipped";
    if (!closest.ends_alike) wrong += "; the program then " + answers.end_and_reason();
    return wrong;
}

// If both clean runs have the same lines, one or more for each of the script, the one with all
// operations tells which line of the script is answered. That takes fewer further runs.
std::string Equivalence::question_of(const Comparison& closest) {
    const std::string& own = runs_.whole(closest.skipped).output;
    size_t offset =
        own.size() - closest.wanted.size() + equal_bytes_of(closest.got, closest.wanted);
    CleanRuns::Skipped skipped = closest.skipped;
    if (const std::string& all = runs_.whole().output;
        skipped && lines_in(all) == lines_in(own) && lines_in(all) >= script_.size()) {
        offset = all.size() - after_lines(all, lines_in({own.data(), offset})).size();
        skipped.reset();
    }
    const size_t index = runs_.index_at(offset, skipped);
    return index < script_.size() ? script_.name_of(index) : "the end of the input";
}

}  // namespace cinnabar::crash::command
