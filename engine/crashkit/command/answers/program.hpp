// A program that reads commands from its standard input, and keeps its data at a path that one of
// its arguments names. It can be run on a copy of that data.
#pragma once

#include <chrono>
#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "cinnabar/result.hpp"

namespace cinnabar::crash::command {

inline constexpr size_t kAnswersBytesMax = size_t{15} << 20;

// All that is known of one run.
struct Answers {
    enum class End : uint8_t { exit, signal, timeout, too_much_output };

    End end = End::exit;
    int number = 0;  // The exit code or the signal.
    std::string output;
    size_t bytes_before_input = 0;  // So much of the output came before the program read anything.
    std::string errors;             // The end of its standard error.

    bool ends_well() const { return end == End::exit && number == 0; }
    bool ends_like(const Answers& other) const {
        return end == other.end && number == other.number;
    }
    // "exits with code 1", or the like.
    std::string end_text() const;
    // The same, with the last line of `errors`.
    std::string end_and_reason() const;
};

void each_field(Answers& value, auto& each) {
    each(value.end, value.number, value.output, value.bytes_before_input, value.errors);
}

class Program {
  public:
    // An argument names the data if it, or its part after '=', is the path `tested` or one below
    // it. Errors: invalid_argument (none does).
    static Result<Program> of(const std::vector<std::string>& command, const std::string& tested);

    // Feeds it the input, and waits for its end. The answers have the tested path in place of
    // `copy`. With a `time_max`, the program has a process group, which is killed at its end.
    // Without one, the caller's parent limits and kills it. Errors: io.
    Result<Answers> run(const std::string& copy, std::string_view input,
                        std::chrono::milliseconds time_max = {}) const;

  private:
    // An argument is `before`, followed by the copy's path and `after` if it names the data.
    struct Argument {
        std::string before;
        bool names_data = false;
        std::string after = {};
    };

    std::vector<std::string> command_for(const std::string& copy) const;

    std::vector<Argument> arguments_;
    std::string tested_;
};

}  // namespace cinnabar::crash::command
