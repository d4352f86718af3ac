// Output equivalence, as in Witcher (Fu and others, SOSP 2021). After a crash during one operation,
// the program gets the rest of its script. It must answer as it does without a crash, either with
// that operation or without it.
//
// Its functions throw Error.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "crashkit/command/answers/clean_runs.hpp"

namespace cinnabar::crash::command {

class Equivalence {
  public:
    // How many operations were over at the crash. It is nothing if none had begun.
    using Over = std::optional<size_t>;

    // Both outlive it. It throws if the runs without a crash show that there can be no verdict.
    Equivalence(const Script& script, CleanRuns& runs);

    // What the program gets after that crash.
    std::string input_after(Over over) const {
        return script_.input(next_of(over), script_.size());
    }
    // What is wrong with its answers to that, or nothing.
    std::string verdict_on(const Answers& answers, Over over);

  private:
    // The answers after a crash, beside those of one run without a crash.
    struct Comparison {
        CleanRuns::Skipped skipped;
        std::string_view got, wanted;  // Both begin with the first answer after the crash.
        bool ends_alike = false;

        bool passes() const { return got == wanted && ends_alike; }
    };

    bool is_in_flight(Over over) const { return over && *over < script_.operations(); }
    size_t next_of(Over over) const { return over.value_or(0) + (is_in_flight(over) ? 1 : 0); }
    // Where the answers may begin.
    std::vector<std::string_view> without_greeting(const Answers& answers);
    Comparison compare(const Answers& answers, size_t next, CleanRuns::Skipped skipped = {});
    // The line of the script that gets the first wrong answer.
    std::string question_of(const Comparison& closest);
    void require_determinism();
    void require_restart();
    void require_dependence();

    const Script& script_;
    CleanRuns& runs_;
    std::string greeting_;  // What the program prints before its answers after a clean exit.
};

}  // namespace cinnabar::crash::command
