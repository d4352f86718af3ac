// Starts a workload or a recovery command, and says what the end of a recovery means for its image.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace cinnabar::crash::command {

// These two run in a child. If the command cannot be run, they say why and exit with 127.
[[noreturn]] void execute(const std::vector<std::string>& command);
// The shell runs `line` with the image as its last argument. `input` becomes its standard input,
// and `output` gets all that it prints.
[[noreturn]] void become_recovery(const std::string& line, const std::string& image, int input,
                                  int output);

class RecoveryEnd {
  public:
    static constexpr size_t kSaidMax = 4096;  // So much of a command's output is kept.

    // `number` is the exit code or the signal.
    RecoveryEnd(bool is_signal, int number, std::string_view said);

    bool accepts() const { return is_exit_with(0); }
    bool refuses() const { return is_exit_with(2); }
    // These codes are the shell's own. The verdict is then about the command, and not the image.
    bool could_not_run() const { return is_exit_with(126) || is_exit_with(127); }
    // ": " and what the command has printed, or nothing.
    std::string output_text() const { return said_.empty() ? "" : ": " + said_; }

    // "exit 0", "exit 1: what it said" or "signal 11 (Segmentation fault)". Two runs on one image
    // must have the same text, so it leaves out the output that may differ.
    std::string text() const;
    // What is wrong with the image, or nothing.
    std::string verdict(bool is_acknowledged, uint64_t memory_bytes) const;

  private:
    bool is_exit_with(int code) const { return !is_signal_ && number_ == code; }

    bool is_signal_;
    int number_;
    std::string said_;
};

}  // namespace cinnabar::crash::command
