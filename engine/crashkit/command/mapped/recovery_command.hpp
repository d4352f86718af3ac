// The recovery of `cinnabar crash run --file`: a process that gets the path of an image, and what
// has been acknowledged.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

#include "cinnabar/result.hpp"
#include "crashkit/command/commands.hpp"
#include "crashkit/mapped/record/notes.hpp"

namespace cinnabar::crash::command {

// run() is called in a worker process, which is forked after the constructor.
class RecoveryCommand {
  public:
    // The command gets the variables of `environment` too, each followed by a zero byte.
    RecoveryCommand(const Commands& commands, Notes notes, std::string environment);
    RecoveryCommand(const RecoveryCommand&) = delete;
    RecoveryCommand& operator=(const RecoveryCommand&) = delete;
    ~RecoveryCommand();

    // Each input is a prefix of one text. Errors: io.
    Result<void> set_input(std::string_view input);
    size_t input_bytes() const { return input_bytes_; }
    // Returns its digest. Throws Unavailable.
    std::string run(const std::string& image) const;
    RecoveryOutput last_output() const;  // Of the last run() in any process.
    bool has_opened_an_image() const;

    // These run in a child, and do not return. The output goes to that descriptor.
    void become(const std::string& image, int output) const;
    void become_repair(const std::string& image, int output) const;

  private:
    struct Shared;

    int prepare_child() const;  // Returns the input.
    size_t shared_bytes() const;
    char* said() const;

    const Commands& commands_;
    const Notes notes_;
    const std::string environment_;
    Shared* const shared_;
    size_t input_bytes_ = 0;
};

}  // namespace cinnabar::crash::command
