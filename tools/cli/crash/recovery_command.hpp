// The recovery of `cinnabar crash run --file`: a shell command that gets the path of an image as
// its last argument, and what has been acknowledged as its standard input.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

#include "cinnabar/result.hpp"
#include "preload/notes.hpp"

namespace cinnabar::tool {

// run() is called in a worker process, so whatever else it needs or learns is in the notes.
class RecoveryCommand {
  public:
    // The command gets the variables of `environment` too, which is as in kEnvironmentNote.
    RecoveryCommand(std::string line, Notes notes, uint64_t memory_bytes, std::string environment)
        : line_(std::move(line)),
          notes_(std::move(notes)),
          memory_bytes_(memory_bytes),
          environment_(std::move(environment)) {}

    // Each input is a prefix of one text. Errors: io.
    Result<void> set_input(std::string_view input);
    // Returns "exit 0", "exit 1: what it said" or "signal 11". Throws Unavailable.
    std::string run(const std::string& image) const;
    // What is wrong with the image after that end, or nothing.
    std::string verdict_on(std::string_view end, bool is_acknowledged_in_file) const;
    bool has_opened_an_image() const;

    // In a child: becomes the command, with its output into that descriptor.
    [[noreturn]] void become(const std::string& image, int output) const;

  private:
    const std::string line_;
    const Notes notes_;
    const uint64_t memory_bytes_;
    const std::string environment_;
    size_t input_bytes_ = 0;
};

}  // namespace cinnabar::tool
