// cinnabar bench: what a log force costs on this machine, beside what people use today, and what
// recovery costs.
#include <filesystem>
#include <iostream>
#include <map>
#include <memory>

#include "commit/commit_bench.hpp"
#include "force/force_bench.hpp"
#include "force/html.hpp"
#include "memory/memory_bench.hpp"
#include "option_checks.hpp"
#include "output.hpp"
#include "pool_options.hpp"
#include "recovery/recovery_bench.hpp"
#include "results.hpp"

namespace cinnabar::tool {

namespace {

struct BenchVerb {
    bench::ForceBenchOptions options;
    std::string json_file;  // empty: a table; "-": the standard output
    std::string html_file;
    CLI::Option* html_option = nullptr;
    bool verbose = false;
    Emulate emulate = Emulate::no;
    CLI::Option* emulate_option = nullptr;
};

struct RecoveryVerb {
    bench::RecoveryBenchOptions options;
    std::string json_file;
    Emulate emulate = Emulate::no;
    CLI::Option* emulate_option = nullptr;
};

struct CommitVerb {
    bench::CommitBenchOptions options;
    std::string json_file;
    Emulate emulate = Emulate::no;
    CLI::Option* emulate_option = nullptr;
};

// Prints or writes what was measured.
template <class Report>
ExitCode deliver(const Report& report, const std::string& json_file, const char* if_not_verified,
                 void (*print)(const Report&, std::ostream&) = bench::print_table) {
    const bool json = json_file == "-";
    if (!json) print(report, std::cout);
    std::cout.flush();
    // A path need not be UTF-8.
    const std::string text =
        bench::to_json(report).dump(1, ' ', false, nlohmann::json::error_handler_t::replace);
    const ExitCode code = write_results(text + "\n", json_file);
    if (code != ExitCode::ok) return code;
    if (!report.all_verified()) {
        say(if_not_verified);
        return end_with(ExitCode::corrupt, json);
    }
    return end_with(ExitCode::ok, json);
}

Result<void> check_html(const BenchVerb& verb) {
    if (verb.html_option->count() == 0) return {};
    if (verb.html_file.empty() || verb.html_file.front() == '-') {
        return fail(Errc::invalid_argument, "--html: '" + verb.html_file + "' is not a file name");
    }
    const auto resolved = [](const std::string& path) {
        std::error_code error;
        const auto full =
            std::filesystem::weakly_canonical("." / std::filesystem::path(path), error);
        return error ? std::filesystem::path(path) : full;
    };
    if (!verb.json_file.empty() && resolved(verb.html_file) == resolved(verb.json_file)) {
        return fail(Errc::invalid_argument, "--html and --json name the same file");
    }
    if (auto ok = bench::check_html_support(); !ok) return ok;
    return check_results(verb.html_file);
}

ExitCode bench_force(const BenchVerb& verb) {
    bench::ForceBenchOptions options = verb.options;
    if (verb.emulate_option->count() != 0) options.emulate = verb.emulate;
    if (auto ok = check_results(verb.json_file); !ok) return end_with(ok.error(), false);
    if (auto ok = check_html(verb); !ok) return end_with(ok.error(), verb.json_file == "-");
    // The progress line is erased before the report is printed.
    const auto report = [&] {
        bench::TerminalProgress progress;
        return bench::run_force_bench(options, progress);
    }();
    if (!report) return end_with(report.error(), verb.json_file == "-");
    void (*print)(const bench::ForceBenchReport&, std::ostream&) = bench::print_summary;
    if (verb.verbose) print = bench::print_table;
    ExitCode code = deliver(*report, verb.json_file,
                            "an engine's data failed verification; see the marked rows", print);
    if (!verb.html_file.empty()) {
        const ExitCode written = write_results(bench::to_html(*report), verb.html_file);
        if (code == ExitCode::ok) code = written;
    }
    const bench::Row* failed = report->first_failed();
    if (code != ExitCode::ok || failed == nullptr) return code;
    say(failed->engine + " failed: " + failed->error->message + "; the rows show every failure");
    return exit_code_of(failed->error->code);
}

ExitCode bench_recovery(const RecoveryVerb& verb) {
    bench::RecoveryBenchOptions options = verb.options;
    if (verb.emulate_option->count() != 0) options.emulate = verb.emulate;
    if (auto ok = check_results(verb.json_file); !ok) return end_with(ok.error(), false);
    bench::TerminalProgress progress;
    auto report = bench::run_recovery_bench(options, progress);
    if (!report) return end_with(report.error(), verb.json_file == "-");
    return deliver(*report, verb.json_file,
                   "the recovered data differs from what was written; see the marked rows");
}

ExitCode bench_commit(const CommitVerb& verb) {
    bench::CommitBenchOptions options = verb.options;
    if (verb.emulate_option->count() != 0) options.emulate = verb.emulate;
    if (auto ok = check_results(verb.json_file); !ok) return end_with(ok.error(), false);
    bench::TerminalProgress progress;
    auto report = bench::run_commit_bench(options, progress);
    if (!report) return end_with(report.error(), verb.json_file == "-");
    return deliver(*report, verb.json_file,
                   "a committed transaction was missing when its log was reopened");
}

void add_cells(CLI::App& app, bench::ForceBenchOptions& options) {
    static const std::map<std::string, bench::Segments> kSegments = {
        {"warm", bench::Segments::warm}, {"recycled", bench::Segments::recycled}};
    app.add_option("--record-bytes", options.record_bytes, "Record sizes, 8 to 1048576")
        ->delimiter(',')
        ->type_name("N,...");
    app.add_option("--threads", options.threads, "Thread counts")
        ->delimiter(',')
        ->type_name("N,...");
    app.add_option("--records-per-force", options.records_per_force, "Force once every N records")
        ->delimiter(',')
        ->type_name("N,...");
    app.add_option("--segments", options.segments,
                   "Write to prepared segments, or recycle segments during the run")
        ->delimiter(',')
        ->transform(one_of(kSegments))
        ->type_name("warm,recycled");
    app.add_option("--trace", options.trace, "Also use the line lengths of FILE as record sizes")
        ->type_name("FILE");
    app.add_option("--only", options.only,
                   "Run only these engines (listed below); floor always runs")
        ->delimiter(',')
        ->type_name("NAME,...");
}

template <class Verb>
void add_medium(CLI::App& app, Verb& verb) {
    static const std::map<std::string, Emulate> kEmulate = {
        {"no", Emulate::no}, {"cache_line", Emulate::cache_line}, {"byte", Emulate::byte}};
    app.add_option("--directory", verb.options.directory,
                   "Directory for temporary files [the first of /dev/shm, $TMPDIR, /var/tmp, /tmp "
                   "with enough space, preferring memory to disk]")
        ->type_name("DIR");
    verb.emulate_option = app.add_option("--emulate", verb.emulate,
                                         "Persistence domain to emulate if the medium is not "
                                         "persistent memory [cache_line on tmpfs, otherwise no]")
                              ->transform(one_of(kEmulate))
                              ->type_name("no|cache_line|byte");
}

void add_rivals(CLI::App& app, bench::ForceBenchOptions& options) {
    app.add_option("--disk-directory", options.disk_directory,
                   "Directory for the disk engines [chosen as for --directory, on a disk]")
        ->type_name("DIR");
    app.add_option("--fence-ns", options.modelled.fence_ns, "Delay added to each fence")
        ->type_name("NS");
    app.add_option("--line-ns", options.modelled.line_ns, "Delay added to each flushed cache line")
        ->type_name("NS");
}

void add_force(CLI::App& group, Chosen& chosen) {
    auto* app =
        group.add_subcommand("force",
                             "Measure the cost of a log force against baselines: about 3 minutes "
                             "on two cores, a minute more on 16; less than 20 s with --quick");
    app->footer("Engines, one per row of the table:\n" + bench::engine_lines() + "\n" +
                app->get_footer());
    auto verb = std::make_shared<BenchVerb>();
    app->add_flag("--quick", verb->options.quick,
                  "Fewer configurations and smaller logs: less than 20 s");
    add_cells(*app, verb->options);
    add_medium(*app, *verb);
    CLI::Option* const directory = app->get_option("--directory");
    directory->description(directory->get_description() + "; or a DAX device");
    add_overwrite_option(*app, verb->options.overwrite_device);
    add_rivals(*app, verb->options);
    app->add_option("--rounds", verb->options.rounds,
                    "Measurement rounds per engine and configuration [11]")
        ->check(number_from(1))
        ->type_name("N");
    app->add_option("--slice-ms", verb->options.slice_ms,
                    "Duration of one measurement, 1 to 50 [20]")
        ->check(number_between(1, 50))
        ->type_name("MS");
    add_size_option(*app, "--area", verb->options.area_bytes, "Log space of each engine [256M]");
    add_results_option(*app, verb->json_file);
    verb->html_option = app->add_option("--html", verb->html_file,
                                        "Write a self-contained page with charts to FILE")
                            ->type_name("FILE");
    app->add_flag("--verbose", verb->verbose, "Print every table instead of a one-screen summary");
    run_when_chosen(*app, chosen, [verb] { return bench_force(*verb); });
}

void add_recovery(CLI::App& group, Chosen& chosen) {
    auto* app = group.add_subcommand(
        "recovery", "Measure how long it takes to open a log after a crash: about half a minute");
    auto verb = std::make_shared<RecoveryVerb>();
    app->add_flag("--quick", verb->options.quick, "Smaller logs, fewer rounds");
    add_medium(*app, *verb);
    add_size_option(*app, "--scan", verb->options.scan_bytes,
                    "Approximate size of the log to scan [256M]");
    add_size_option(*app, "--log", verb->options.log_bytes, "Size of the log to reopen [1G]");
    app->add_option("--rounds", verb->options.rounds, "Scans and kills of each kind [9]")
        ->check(number_from(1))
        ->type_name("N");
    add_results_option(*app, verb->json_file);
    run_when_chosen(*app, chosen, [verb] { return bench_recovery(*verb); });
}

void add_commit(CLI::App& group, Chosen& chosen) {
    auto* app = group.add_subcommand("commit",
                                     "Measure the cost of a transaction within one process, also "
                                     "on modelled slower media: about 20 s");
    auto verb = std::make_shared<CommitVerb>();
    app->add_flag("--quick", verb->options.quick, "Fewer participants and rounds");
    app->add_flag("--processes")
        ->description("Measure between processes instead; add --help for its options");
    add_medium(*app, *verb);
    app->add_option("--disk-directory", verb->options.disk_directory,
                    "Directory for the log on a disk [chosen as for --directory, on a disk]")
        ->type_name("DIR");
    app->add_option(
           "--threads", verb->options.threads,
           "Numbers of threads that commit concurrently, compared with one [8,32]; in memory, "
           "2 and those for which there are cores")
        ->delimiter(',')
        ->type_name("N,...");
    app->add_option("--rounds", verb->options.rounds, "Measurement rounds per row [9]")
        ->check(number_from(1))
        ->type_name("N");
    add_results_option(*app, verb->json_file);
    run_when_chosen(*app, chosen, [verb] { return bench_commit(*verb); });
}

ExitCode bench_memory(bench::MemoryBenchOptions options, const std::string& json_file) {
    if (auto ok = check_results(json_file); !ok) return end_with(ok.error(), false);
    options.program = "/proc/self/exe";
    const auto report = [&] {
        bench::TerminalProgress progress;
        return bench::run_memory_bench(options, progress);
    }();
    if (!report) return end_with(report.error(), json_file == "-");
    return deliver(*report, json_file, "the balances were wrong after a recovery");
}

void add_memory(CLI::App& group, Chosen& chosen) {
    auto* app = group.add_subcommand(
        "memory", "Measure recoverable memory and transactional files: about 90 s");
    auto options = std::make_shared<bench::MemoryBenchOptions>();
    auto json_file = std::make_shared<std::string>();
    app->add_flag("--quick", options->quick, "Fewer and shorter rounds, with noisy ratios");
    app->add_option("--directory", options->directory,
                    "Directory in which persistent memory is emulated [/dev/shm, if it has room]")
        ->type_name("DIR");
    app->add_option("--disk-directory", options->disk_directory,
                    "Directory on a disk [the first of $TMPDIR, /var/tmp, /tmp with enough space]")
        ->type_name("DIR");
    add_results_option(*app, *json_file);
    run_when_chosen(*app, chosen, [=] { return bench_memory(*options, *json_file); });
}

}  // namespace

void add_bench(CLI::App& program, Chosen& chosen) {
    auto* group = program.add_subcommand("bench", "Run benchmarks");
    group->require_subcommand(1);
    add_force(*group, chosen);
    add_recovery(*group, chosen);
    add_commit(*group, chosen);
    add_memory(*group, chosen);
}

}  // namespace cinnabar::tool
