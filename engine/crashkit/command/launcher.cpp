#include "crashkit/command/launcher.hpp"

#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <cstring>

#include "cinnabar/types.hpp"

namespace cinnabar::crash::command {

void execute(const std::vector<std::string>& command) {
    std::vector<char*> words;
    words.reserve(command.size() + 1);
    for (const std::string& word : command) words.push_back(const_cast<char*>(word.c_str()));
    words.push_back(nullptr);
    ::execvp(words[0], words.data());
    const bool is_a_line = command.size() == 1 && command[0].find(' ') != std::string::npos;
    const std::string sentence =
        "cinnabar: '" + command[0] + "' cannot be run: " + std::strerror(errno) +
        (is_a_line ? "; pass the program and its arguments separately: -- PROGRAM ARG ..." : "") +
        "\n";
    if (::write(STDERR_FILENO, sentence.data(), sentence.size()) < 0) ::_exit(126);
    ::_exit(127);
}

void become_recovery(const std::string& line, const std::string& image, int input, int output) {
    ::dup2(output, STDOUT_FILENO);
    ::dup2(output, STDERR_FILENO);
    if (::lseek(input, 0, SEEK_SET) != 0 || ::dup2(input, STDIN_FILENO) < 0) ::_exit(126);
    execute({"/bin/sh", "-c", line + " \"$1\"", "sh", image});
}

// The shell reports a signal as 128 plus its number. Programs themselves exit with 255.
RecoveryEnd::RecoveryEnd(bool is_signal, int number, std::string_view said)
    : is_signal_(is_signal || (number > 128 && number <= 128 + SIGRTMAX)),
      number_(is_signal_ && !is_signal ? number - 128 : number),
      said_(said.substr(0, kSaidMax)) {
    while (said_.ends_with('\n')) said_.pop_back();
}

std::string RecoveryEnd::text() const {
    if (is_signal_) return "signal " + std::to_string(number_) + " (" + ::strsignal(number_) + ")";
    return "exit " + std::to_string(number_) +
           (number_ == 1 || could_not_run() ? output_text() : "");
}

std::string RecoveryEnd::verdict(bool is_acknowledged, uint64_t memory_bytes) const {
    if (accepts() || (refuses() && !is_acknowledged)) return {};
    if (is_exit_with(1))
        return said_.empty() ? "the recovery command reported a violation without any output"
                             : said_;
    if (refuses())
        return "the recovery command rejected the image although data was already acknowledged" +
               output_text();
    if (could_not_run()) return "the recovery command cannot be run" + output_text();
    const std::string memory =
        is_signal_ ? ", with " + size_text(memory_bytes) + " of memory (--memory)" : "";
    return "the recovery command ended with " + text() + memory + output_text();
}

}  // namespace cinnabar::crash::command
