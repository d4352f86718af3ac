// cinnabar bench: the benchmarks that run in one program.
#include <charconv>
#include <cmath>
#include <filesystem>
#include <map>
#include <memory>

#include "commit/commit_bench.hpp"
#include "compare/compare.hpp"
#include "device/device_bench.hpp"
#include "force/force_bench.hpp"
#include "harness/page.hpp"
#include "memory/memory_bench.hpp"
#include "option_checks.hpp"
#include "output.hpp"
#include "pool_options.hpp"
#include "recovery/recovery_bench.hpp"
#include "results.hpp"
#include "times.hpp"
#include "user_text.hpp"

namespace cinnabar::tool {

namespace {

template <class Options>
struct BenchVerb {
    Options options;
    std::string json_file;  // Empty: a table. "-": the standard output.
    std::optional<std::string> html_file;
    bool verbose = false;

    void add_html_option(CLI::App& app) {
        app.add_option_function<std::string>(
               "--html", [this](const std::string& path) { html_file = path; },
               "Write a self-contained page with charts to FILE")
            ->type_name("FILE");
    }

    // After a run it would be too late.
    Result<void> check_files() const {
        if (auto ok = check_results(json_file); !ok || !html_file) return ok;
        if (html_file->empty() || html_file->front() == '-')
            return fail(Errc::invalid_argument, "--html: '" + *html_file + "' is not a file name");
        const auto resolved = [](const std::string& path) {
            std::error_code error;
            const auto full =
                std::filesystem::weakly_canonical("." / std::filesystem::path(path), error);
            return error ? std::filesystem::path(path) : full;
        };
        if (!json_file.empty() && resolved(*html_file) == resolved(json_file))
            return fail(Errc::invalid_argument, "--html and --json name the same file");
        return bench::check_html_support().and_then([&] { return check_results(*html_file); });
    }

    // Returns `code`, unless that is a success and the page cannot be written.
    ExitCode write_page(ExitCode code, const std::function<std::string()>& page) const {
        const ExitCode written = html_file ? write_results(page(), *html_file) : ExitCode::ok;
        return code == ExitCode::ok ? written : code;
    }
};

// The progress is a temporary, so that its line is erased before the report is printed.
ExitCode bench_force(const BenchVerb<bench::ForceBenchOptions>& verb) {
    const auto report = verb.check_files().and_then([&] {
        return bench::run_force_bench(verb.options, *std::make_unique<bench::TerminalProgress>());
    });
    if (!report) return end_with(report.error(), verb.json_file == "-");
    const ExitCode code = verb.write_page(
        deliver(
            {bench::to_json(*report),
             verb.verbose ? bench::details_of(*report) : bench::summary_of(*report),
             report->all_verified() ? ""
                                    : "an engine's data failed verification; see the marked rows"},
            verb.json_file),
        [&] { return bench::page_of(*report); });
    const bench::Row* failed = report->first_failed();
    if (code != ExitCode::ok || failed == nullptr) return code;
    say(failed->engine + " failed: " + failed->error->message + "; the rows show every failure");
    return exit_code_of(failed->error->code);
}

ExitCode bench_device(const BenchVerb<bench::DeviceBenchOptions>& verb) {
    const auto report = verb.check_files().and_then([&] {
        return bench::run_benchmark(
            *std::make_unique<bench::TerminalProgress>(stderr, 30),
            [&](bench::Run& run) { return bench::measure_device(run, verb.options); });
    });
    if (!report) return end_with(report.error(), verb.json_file == "-");
    return verb.write_page(deliver(*report, verb.json_file, ExitCode::violation),
                           [&] { return bench::device_page(report->json); });
}

// Replaces a size such as 8K by its bytes.
CLI::Validator record_size() {
    return {[](std::string& text) -> std::string {
                const Result<uint64_t> bytes = parse_size(trimmed(text));
                if (!bytes) return bytes.error().message;
                if (*bytes < bench::kRecordBytesMin || *bytes > bench::kRecordBytesMax)
                    return "'" + text + "' is not between 8 and 1M";
                text = std::to_string(*bytes);
                return "";
            },
            ""};
}

// A positive number with a unit, as in 10ms or 0.5 ms. Without a unit it has that of `bare_ns`.
Result<std::chrono::nanoseconds> parse_short_time(const std::string& text, double bare_ns) {
    const std::map<std::string, double> units = {
        {"", bare_ns}, {"ns", 1}, {"us", 1e3}, {"µs", 1e3}, {"μs", 1e3}, {"ms", 1e6}, {"s", 1e9}};
    const std::string whole = trimmed(text);
    double number = 0;
    const char* const end = whole.data() + whole.size();
    const auto unit = units.find(trimmed({std::from_chars(whole.data(), end, number).ptr, end}));
    const double ns = unit == units.end() ? 0 : number * unit->second;
    if (ns >= 1 && ns <= 86'400e9) return std::chrono::nanoseconds(std::llround(ns));
    return fail(
        Errc::invalid_argument,
        "'" + text +
            "' is not a time of up to a day; write a number and us, ms or s, for example 10ms");
}

Result<uint64_t> parse_background(const std::string& text) {
    std::string size = trimmed(text);
    if (size == "max") return bench::kBackgroundUnlimited;
    if (size.ends_with("/s")) size.resize(size.size() - 2);
    Result<uint64_t> bytes = parse_size(size);
    if (!bytes || *bytes >= 64 * 1024) return bytes;
    return fail(Errc::invalid_argument,
                "'" + text + "' is below 64K a second; write a size such as 50M, or max");
}

void add_load(CLI::App& app, bench::DeviceBenchOptions& options) {
    const auto add_number = [&](const char* name, std::optional<uint64_t>& value, uint64_t most,
                                const char* help) {
        app.add_option_function<std::string>(
               name, [&value](const std::string& text) { value = std::stoull(text); }, help)
            ->check(number_between(1, most))
            ->type_name("N");
    };
    add_number("--writers", options.writers, bench::kDeviceWritersMax,
               "Threads that force in each case [1, and two further cases with 32]");
    add_number("--rate", options.forces_per_s, bench::kDeviceRateMax,
               "Forces a second of all writers together; a force's time then counts from when it "
               "was due [as many as possible]");
    add_parsed_option<uint64_t>(
        app, "--background", options.background_bytes_per_s, parse_background,
        "Meanwhile write and sync so many bytes a second to another file, such as 50M, or as many "
        "as possible")
        ->type_name("SIZE|max");
}

void add_device(CLI::App& group, Chosen& chosen) {
    auto* app = group.add_subcommand(
        "device", "Tell whether the storage under a folder is good for a log: about 10 s");
    auto verb = std::make_shared<BenchVerb<bench::DeviceBenchOptions>>();
    bench::DeviceBenchOptions& options = verb->options;
    app->add_option("folder", options.folder,
                    "A folder on the storage; the run removes its files there")
        ->required()
        ->check(not_empty())
        ->type_name("FOLDER");
    const auto take_seconds = [&options](const std::string& text) {
        const auto time = parse_short_time(text, 1e9);
        options.seconds = static_cast<double>(time.value_or(std::chrono::seconds(0)).count()) / 1e9;
        if (options.seconds < 0.1)
            throw CLI::ValidationError("--seconds",
                                       "'" + text + "' is not a number from 0.1 to 86400");
    };
    app->add_option_function<std::string>("--seconds", take_seconds,
                                          "Duration of the measurement [10]")
        ->type_name("S");
    app->add_option("--record-bytes", options.record_bytes, "Size of a record, 8 to 1M [2300]")
        ->transform(record_size())
        ->type_name("SIZE");
    add_parsed_option<std::chrono::nanoseconds>(
        *app, "--p99-max", options.p99_max,
        [](const std::string& text) { return parse_short_time(text, 0); },
        "Exit with 8 if the p99 of cinnabar or of fdatasync is above TIME, such as 10ms, if "
        "they cannot keep up with --rate, or if forces cannot be durable")
        ->type_name("TIME");
    add_load(*app, options);
    add_results_option(*app, verb->json_file);
    verb->add_html_option(*app);
    run_when_chosen(*app, chosen, [verb] { return bench_device(*verb); });
}

void add_cells(CLI::App& app, bench::ForceBenchOptions& options) {
    static const std::map<std::string, bench::Segments> kSegments = {
        {"warm", bench::Segments::warm}, {"recycled", bench::Segments::recycled}};
    app.add_option("--record-bytes", options.record_bytes, "Record sizes, 8 to 1M")
        ->delimiter(',')
        ->transform(record_size())
        ->type_name("SIZE,...");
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

void add_medium(CLI::App& app, bench::Options& options) {
    static const std::map<std::string, Emulate> kEmulate = {
        {"no", Emulate::no}, {"cache_line", Emulate::cache_line}, {"byte", Emulate::byte}};
    app.add_option("--directory", options.directory,
                   "Directory for temporary files [the first of /dev/shm, $TMPDIR, /var/tmp, /tmp "
                   "with enough space, preferring memory to disk]")
        ->type_name("DIR");
    app.add_option_function<Emulate>(
           "--emulate", [&options](Emulate chosen) { options.emulate = chosen; },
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
    auto verb = std::make_shared<BenchVerb<bench::ForceBenchOptions>>();
    app->add_flag("--quick", verb->options.quick,
                  "Fewer configurations and smaller logs: less than 20 s");
    add_cells(*app, verb->options);
    add_medium(*app, verb->options);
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
    verb->add_html_option(*app);
    app->add_flag("--verbose", verb->verbose, "Print every table instead of a one-screen summary");
    run_when_chosen(*app, chosen, [verb] { return bench_force(*verb); });
}

void add_recovery(CLI::App& group, Chosen& chosen) {
    auto* app = group.add_subcommand(
        "recovery", "Measure how long it takes to open a log after a crash: about half a minute");
    auto verb = std::make_shared<BenchVerb<bench::RecoveryBenchOptions>>();
    app->add_flag("--quick", verb->options.quick, "Smaller logs, fewer rounds");
    add_medium(*app, verb->options);
    add_size_option(*app, "--scan", verb->options.scan_bytes,
                    "Approximate size of the log to scan [256M]");
    add_size_option(*app, "--log", verb->options.log_bytes, "Size of the log to reopen [1G]");
    app->add_option("--rounds", verb->options.rounds, "Scans and kills of each kind [9]")
        ->check(number_from(1))
        ->type_name("N");
    add_results_option(*app, verb->json_file);
    run_when_chosen(*app, chosen, [verb] {
        return run_and_deliver(
            verb->json_file, [&](bench::Run& run) { return measure_recovery(run, verb->options); });
    });
}

void add_commit(CLI::App& group, Chosen& chosen) {
    auto* app = group.add_subcommand("commit",
                                     "Measure the cost of a transaction within one process, also "
                                     "on modelled slower media: about 20 s");
    auto verb = std::make_shared<BenchVerb<bench::CommitBenchOptions>>();
    app->add_flag("--quick", verb->options.quick, "Fewer participants and rounds");
    app->add_flag("--processes")
        ->description("Measure between processes instead; add --help for its options");
    add_medium(*app, verb->options);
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
    run_when_chosen(*app, chosen, [verb] {
        return run_and_deliver(
            verb->json_file, [&](bench::Run& run) { return measure_commits(run, verb->options); });
    });
}

void add_memory(CLI::App& group, Chosen& chosen) {
    auto* app = group.add_subcommand(
        "memory", "Measure recoverable memory and transactional files: about 90 s");
    auto options = std::make_shared<bench::Options>();
    auto json_file = std::make_shared<std::string>();
    app->add_flag("--quick", options->quick, "Fewer and shorter rounds, with noisy ratios");
    app->add_option("--directory", options->directory,
                    "Directory in which persistent memory is emulated [/dev/shm, if it has room]")
        ->type_name("DIR");
    app->add_option("--disk-directory", options->disk_directory,
                    "Directory on a disk [the first of $TMPDIR, /var/tmp, /tmp with enough space]")
        ->type_name("DIR");
    add_results_option(*app, *json_file);
    run_when_chosen(*app, chosen, [=] {
        return run_and_deliver(*json_file,
                               [&](bench::Run& run) { return measure_memory(run, *options); });
    });
}

struct CompareVerb {
    std::string old_file, new_file, json_file;
    bool is_relative = false;
    bench::CompareOptions options;

    Result<bench::Report> compare() const {
        std::error_code ignored;
        for (const std::string& input : {old_file, new_file})
            if (std::filesystem::equivalent(input, json_file, ignored))
                return fail(Errc::invalid_argument, "--json would overwrite '" + input + "'");
        if (old_file == "-" && new_file == "-")
            return fail(Errc::invalid_argument,
                        "only one of OLD and NEW can be the standard input");
        const auto which = is_relative ? bench::Figures::relative : bench::Figures::absolute;
        const auto before = bench::read_results(old_file, which);
        if (!before) return fail(before.error());
        const auto after = bench::read_results(new_file, which);
        if (!after) return fail(after.error());
        return bench::compare_results(*before, *after, options);
    }
};

// A number from 0 up, as in 5 or 2.5%.
double percent_of(const std::string& text) {
    const std::string whole = trimmed(text);
    double percent = -1;
    const char* const end = whole.data() + whole.size();
    const std::string unit = trimmed({std::from_chars(whole.data(), end, percent).ptr, end});
    if (percent >= 0 && percent <= 1e6 && (unit.empty() || unit == "%")) return percent;
    throw CLI::ValidationError("--threshold",
                               "'" + text + "' is not a percentage; write for example 5 or 2.5%");
}

void add_compare(CLI::App& group, Chosen& chosen) {
    auto* app = group.add_subcommand(
        "compare", "Tell what has changed between two results of a benchmark, beyond the noise");
    app->footer(
        "Example:\n"
        "  cinnabar bench device /data --json old.json\n"
        "  cinnabar bench device /data --json new.json\n"
        "  cinnabar bench compare old.json new.json --fail-if-worse\n\n"
        "A file may hold several runs, as after --json >> FILE. Then the noise between them counts "
        "too.\n\n" +
        app->get_footer());
    auto verb = std::make_shared<CompareVerb>();
    app->add_option("old", verb->old_file, "The JSON of the earlier runs")->required();
    app->add_option("new", verb->new_file, "The JSON of the later runs; - is the standard input")
        ->required();
    app->add_flag("--fail-if-worse", verb->options.fails_if_worse,
                  "Exit with 8 if a figure is worse, if a row has failed or is missing in NEW, or "
                  "if all figures are too noisy to judge");
    app->add_option_function<std::string>(
           "--threshold",
           [verb](const std::string& text) { verb->options.threshold_percent = percent_of(text); },
           "Ignore changes up to this size; a figure with more noise is never called unchanged [5]")
        ->type_name("PERCENT");
    app->add_flag(
        "--relative", verb->is_relative,
        "Compare the ratios to each run's own baseline, which depend less on the machine");
    app->add_option("--only", verb->options.only,
                    "Compare only the rows whose names contain TEXT; it may be given several times")
        ->allow_extra_args(false)
        ->check(not_empty())
        ->type_name("TEXT");
    app->add_flag("--verbose", verb->options.is_verbose, "Also list what has not changed");
    add_results_option(*app, verb->json_file);
    run_when_chosen(*app, chosen, [verb] {
        const auto report =
            check_results(verb->json_file).and_then([&] { return verb->compare(); });
        return report ? deliver(*report, verb->json_file, ExitCode::violation)
                      : end_with(report.error(), verb->json_file == "-");
    });
}

}  // namespace

void add_bench(CLI::App& program, Chosen& chosen) {
    auto* group = program.add_subcommand(
        "bench", "Measure what a force costs; start with: bench device FOLDER");
    group->require_subcommand(1);
    add_device(*group, chosen);
    add_force(*group, chosen);
    add_recovery(*group, chosen);
    add_commit(*group, chosen);
    add_memory(*group, chosen);
    add_compare(*group, chosen);
}

}  // namespace cinnabar::tool
