// Where the results of a long run go: --json FILE, or the standard output in place of a table.
#pragma once

#include <CLI/CLI.hpp>
#include <functional>
#include <string>

#include "exit_code.hpp"

namespace cinnabar::bench {
class Run;
struct Report;
}  // namespace cinnabar::bench

namespace cinnabar::tool {

// "" without --json; "-" for the standard output.
CLI::Option* add_results_option(CLI::App& app, std::string& path);

// Before the run: afterwards it would be too late.
Result<void> check_results(const std::string& path);

// Puts `text` to where it was asked for, if it was.
ExitCode write_results(const std::string& text, const std::string& path);

// Prints a benchmark's report and writes its JSON. If the report has a failure, it ends with that
// code.
ExitCode deliver(const bench::Report& report, const std::string& json_path,
                 ExitCode on_failure = ExitCode::corrupt);
// Checks the path, runs a benchmark, and delivers its report.
ExitCode run_and_deliver(const std::string& json_path,
                         const std::function<bench::Report(bench::Run&)>& measure);

}  // namespace cinnabar::tool
