#include "crashkit/command/request.hpp"

namespace cinnabar::crash::command {

namespace {

// For a shell.
std::string shell_word(const std::string& word) {
    const char* plain = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_-+=./,:@%";
    if (!word.empty() && word.find_first_not_of(plain) == word.npos) return word;
    std::string out = "'";
    for (const char letter : word) {
        if (letter == '\'')
            out += "'\\''";
        else
            out += letter;
    }
    return out + "'";
}

}  // namespace

std::string RunRequest::command_of(const std::string& line, size_t violation) const {
    const bool of_file = directory.empty();
    const std::string image =
        "violation-" + std::to_string(violation + 1) + (of_file ? ".image" : ".replayed");
    std::string check = operations_file.empty() ? " --recover-cmd " + shell_word(recover_command)
                                                : " --operations " + shell_word(operations_file);
    if (!queries_file.empty()) check += " --queries " + shell_word(queries_file);
    std::string text = "cinnabar crash run " +
                       (of_file ? "--file " + shell_word(file) : "--dir " + shell_word(directory)) +
                       " --image-dir " + shell_word(image_folder()) + check + " --replay " +
                       shell_word(line) + " --image " + shell_word(image);
    if (of_file && options.sector_bytes != RunRequest().options.sector_bytes)
        text += " --sector-bytes " + std::to_string(options.sector_bytes);
    if (of_file && !options.replies_acknowledge) text += " --printed-only";
    if (traces_calls_only) text += " --calls-only";
    text += workload.empty() ? "" : " --";
    for (const std::string& word : workload) text += " " + shell_word(word);
    return text;
}

}  // namespace cinnabar::crash::command
