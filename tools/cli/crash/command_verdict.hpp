// The exit codes of a recovery command, and what each says about its image.
#pragma once

#include <csignal>
#include <cstdint>
#include <cstring>
#include <string>
#include <string_view>

#include "cinnabar/types.hpp"

namespace cinnabar::tool {

inline constexpr size_t kSaidMax = 4096;  // So much of a command's output is kept.
// A verdict that begins like this is about the command, and not about the image.
inline constexpr std::string_view kCannotBeRun = "the recovery command cannot be run";

// "exit 0", "exit 1: what it said" or "signal 11 (Segmentation fault)". Other output may differ
// from run to run, so it is left out of this text, which is compared.
inline std::string text_of_end(bool is_signal, int number, const std::string& said) {
    // The shell reports a signal as 128 plus its number. Programs themselves exit with 255.
    if (!is_signal && number > 128 && number <= 128 + SIGRTMAX)
        return text_of_end(true, number - 128, said);
    if (is_signal) return "signal " + std::to_string(number) + " (" + ::strsignal(number) + ")";
    const bool told = number == 1 || number == 126 || number == 127;
    return "exit " + std::to_string(number) + (told && !said.empty() ? ": " + said : "");
}

// What is wrong with the image, or nothing.
inline std::string verdict_on_end(std::string_view end, const std::string& said,
                                  bool is_acknowledged, uint64_t memory_bytes) {
    const std::string output = said.empty() ? "" : ": " + said;
    if (end == "exit 0" || (end == "exit 2" && !is_acknowledged)) return {};
    if (end.starts_with("exit 1: ")) return std::string(end.substr(8));
    if (end == "exit 1") return "the recovery command reported a violation without any output";
    if (end == "exit 2")
        return "the recovery command rejected the image although data was already acknowledged" +
               output;
    for (const std::string_view code : {"exit 126", "exit 127"})  // These are the shell's own.
        if (end.starts_with(code)) return std::string(kCannotBeRun).append(end.substr(code.size()));
    const std::string memory = end.starts_with("signal")
                                   ? ", with " + size_text(memory_bytes) + " of memory (--memory)"
                                   : "";
    return "the recovery command ended with " + std::string(end) + memory + output;
}

}  // namespace cinnabar::tool
