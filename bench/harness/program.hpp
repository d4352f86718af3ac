// The main function of a benchmark that is a program of its own.
#pragma once

#include <algorithm>
#include <iostream>

#include "harness/run.hpp"

namespace cinnabar::bench {

// The program's arguments replace the first of `words`. With --json it prints the JSON in place of
// the text. Returns the exit code.
inline int run_program(int argc, char** argv, std::vector<std::string> words,
                       Report (*body)(Run&, const std::vector<std::string>&)) {
    std::vector<std::string> given(argv + 1, argv + argc);
    const bool wants_json = std::erase(given, "--json") != 0;
    std::copy_n(given.begin(), std::min(given.size(), words.size()), words.begin());
    const Result<Report> report = [&] {
        TerminalProgress progress;
        return run_benchmark(progress, [&](Run& run) { return body(run, words); });
    }();
    if (!report) std::cerr << argv[0] << ": " << report.error().message << "\n";
    if (report) std::cout << (wants_json ? json_text(report->json) : report->text);
    return report ? 0 : 1;
}

}  // namespace cinnabar::bench
