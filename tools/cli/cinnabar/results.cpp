#include "results.hpp"

#include "base/escape.hpp"
#include "harness/results_file.hpp"
#include "harness/run.hpp"
#include "output.hpp"

namespace cinnabar::tool {

CLI::Option* add_results_option(CLI::App& app, std::string& path) {
    return app
        .add_option("--json", path,
                    "Write the results to FILE as JSON; without FILE, or with -, to standard "
                    "output instead of the table")
        ->expected(0, 1)
        ->default_str("-")
        ->type_name("[FILE]");
}

Result<void> check_results(const std::string& path) {
    if (path == "--")  // with which the words of a workload begin
        return fail(Errc::invalid_argument, "--json: no FILE ('-': standard output)");
    return path.empty() || path == "-" ? Result<void>{} : bench::check_results_file(path);
}

ExitCode write_results(const std::string& text, const std::string& path) {
    if (path.empty()) return ExitCode::ok;
    if (path == "-") {
        put(text);
        return end_with(ExitCode::ok, true);
    }
    if (auto done = bench::write_results_file(path, text); !done)
        return end_with(done.error(), false);
    say("results are in '" + path + "'");
    return ExitCode::ok;
}

ExitCode deliver(const bench::Report& report, const std::string& json_path, ExitCode on_failure) {
    const bool is_json = json_path == "-";
    if (!is_json) put(inert(report.text, LineBreaks::kept));
    (void)flush_output();  // end_with() reports a failure.
    if (const ExitCode code = write_results(bench::json_text(report.json), json_path);
        code != ExitCode::ok)
        return code;
    if (!report.failure.empty()) say(report.failure);
    return end_with(report.failure.empty() ? ExitCode::ok : on_failure, is_json);
}

ExitCode run_and_deliver(const std::string& json_path,
                         const std::function<bench::Report(bench::Run&)>& measure) {
    if (auto ok = check_results(json_path); !ok) return end_with(ok.error(), false);
    const Result<bench::Report> report =
        bench::run_benchmark(*std::make_unique<bench::TerminalProgress>(), measure);
    return report ? deliver(*report, json_path) : end_with(report.error(), json_path == "-");
}

}  // namespace cinnabar::tool
