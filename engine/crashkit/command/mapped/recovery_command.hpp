// The recovery of `cinnabar crash run --file`: a shell command that gets the path of an image as
// its last argument, and what has been acknowledged as its standard input.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

#include "cinnabar/result.hpp"
#include "crashkit/command/launcher.hpp"
#include "crashkit/mapped/record/notes.hpp"

namespace cinnabar::crash::command {

// run() is called in a worker process, which is forked after the constructor.
class RecoveryCommand {
  public:
    // The command gets the variables of `environment` too, each followed by a zero byte.
    RecoveryCommand(std::string line, Notes notes, std::string environment);
    RecoveryCommand(const RecoveryCommand&) = delete;
    RecoveryCommand& operator=(const RecoveryCommand&) = delete;
    ~RecoveryCommand();

    // Each input is a prefix of one text. Errors: io.
    Result<void> set_input(std::string_view input);
    bool has_input() const { return input_bytes_ > 0; }
    // Returns the text of its end. Throws Unavailable.
    std::string run(const std::string& image) const;
    RecoveryEnd last_end() const;  // Of the last run() in any process.
    bool has_opened_an_image() const;

    // In a child: becomes the command, with its output into that descriptor.
    [[noreturn]] void become(const std::string& image, int output) const;

  private:
    struct Shared;

    const std::string line_;
    const Notes notes_;
    const std::string environment_;
    Shared* const shared_;
    size_t input_bytes_ = 0;
};

}  // namespace cinnabar::crash::command
