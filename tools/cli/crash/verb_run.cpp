// cinnabar crash run: its options, and the delivery of its report. run_directory.cpp and
// run_mapped.cpp test the two kinds of workload.
#include <fcntl.h>
#include <sys/file.h>

#include <algorithm>
#include <bit>
#include <filesystem>
#include <memory>

#include "base/escape.hpp"
#include "crash_verbs.hpp"
#include "crashkit/command/mapped/run_mapped.hpp"
#include "crashkit/command/run_directory.hpp"
#include "crashkit/mapped/record/file_before.hpp"
#include "folder.hpp"
#include "harness/progress.hpp"
#include "harness/results_file.hpp"
#include "old_report.hpp"
#include "option_checks.hpp"
#include "os/interruption.hpp"
#include "output.hpp"
#include "pool_options.hpp"
#include "results.hpp"

namespace cinnabar::tool {

namespace {

namespace command = crash::command;

Result<void> check(const command::RunRequest& verb) {
    if (const auto there = check_folder(
            verb.image_folder(), " (--image-dir), preferably in memory, such as under /dev/shm");
        !there)
        return there;
    if (!verb.page_folder().empty())
        if (const auto there = check_folder(verb.page_folder(), " (--page)"); !there) return there;
    const auto resolved = [](const std::string& path) {
        return std::filesystem::path(crash::without_links(path));
    };
    const auto file = resolved(verb.file);
    const auto is_in = [&](const std::string& own) {
        return !own.empty() && (file == resolved(own) || file.parent_path() == resolved(own));
    };
    for (const std::string& own : {verb.image_folder(), verb.notes_folder(), verb.before_folder()})
        if (is_in(own))
            return fail(Errc::invalid_argument,
                        "--image-dir: '" + verb.file +
                            "' is in that directory, whose files are overwritten; use a separate "
                            "directory for images");
    if (is_in(verb.page_folder()) && file.filename().native().starts_with("violation-"))
        return fail(
            Errc::invalid_argument,
            "--page: '" + verb.file + "' is in that directory and would be overwritten by a page");
    if (!verb.json_file.empty() && file == resolved(verb.json_file))
        return fail(Errc::invalid_argument,
                    "--json: '" + verb.file + "' is the workload's file; choose another name");
    if (verb.options.search.recovery_memory_bytes_max == 0)
        return fail(Errc::invalid_argument, "--memory: '0' is below 1");
    if (const uint64_t bytes = verb.options.sector_bytes;
        bytes != 8 && (bytes < 64 || bytes > 4096 || !std::has_single_bit(bytes)))
        return fail(Errc::invalid_argument,
                    "--sector-bytes: with --file, use 8 or a power of two from 64 to 4096");
    if (!verb.replay.empty() && resolved(verb.file) == resolved(verb.replayed_file))
        return fail(Errc::invalid_argument,
                    "--image: '" + verb.file + "' is the workload's file; choose another name");
    return {};
}

// It is this command's until it ends.
Result<void> claim_folder(const command::RunRequest& verb) {
    const int folder = ::open(verb.image_folder().c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (folder < 0 || ::flock(folder, LOCK_EX | LOCK_NB) == 0) return {};
    ::close(folder);
    return fail(Errc::invalid_argument, "--image-dir: another crash run is using '" +
                                            verb.image_folder() + "'; choose another directory");
}

// As people see it: the whole command in the place of the line that names an image.
crash::Report with_commands(const command::RunRequest& verb, crash::Report report) {
    for (size_t i = 0; i < report.violations.size(); ++i)
        if (std::string& replay = report.violations[i].replay; !replay.empty())
            replay = verb.command_of(replay, i);
    return report;
}

// Its calls alone are wrong: then nothing is said of the recovery.
bool is_misuse_alone(const crash::Report& report) {
    return std::ranges::all_of(report.violations, [](const crash::Violation& violation) {
        return violation.kind == crash::ViolationKind::misuse;
    });
}

// The workload has run.
ExitCode deliver(const command::RunRequest& verb, const crash::Report& report) {
    const std::string& wrong = report.workload_end;
    const crash::Report shown = with_commands(verb, report);
    if (verb.json_file != "-") put_report(inert(shown.text(), LineBreaks::kept));
    if (const ExitCode code = write_results(report.json(), verb.json_file); code != ExitCode::ok)
        return code;
    if (const ExitCode code = write_results(shown.junit(), verb.junit_file); code != ExitCode::ok)
        return code;
    if (report.clean() && wrong.empty()) return end_with(ExitCode::ok, verb.json_file == "-");
    if (report.clean()) return end_with(Error{Errc::io, wrong, {}, {}}, false);
    if (!wrong.empty()) say(wrong);
    if (is_misuse_alone(report)) {
        say("no verdict on the recovery: the workload does something that is not traced or not "
            "modelled");
        return end_with(ExitCode::usage, verb.json_file == "-");
    }
    say("a crash can leave a state that recovery does not handle");
    return end_with(ExitCode::violation, verb.json_file == "-");
}

// A run that ends without a report must not leave the passing one of an earlier run.
Result<void> begin_junit(const command::RunRequest& verb) {
    const std::string& path = verb.junit_file;
    if (path.empty() || !verb.replay.empty()) return {};
    const auto is_same = [&](const std::string& other) {
        return !other.empty() && crash::without_links(std::filesystem::absolute(other)) ==
                                     crash::without_links(std::filesystem::absolute(path));
    };
    std::error_code ignored;
    if (path == "-" || path == "--" || std::filesystem::is_other(path, ignored) ||
        is_same(verb.file) || is_same(verb.json_file) || is_same(verb.accepted_file) ||
        is_same(verb.operations_file) || is_same(verb.queries_file))
        return fail(Errc::invalid_argument, "--junit: name a regular file of its own");
    crash::Report unfinished;
    unfinished.workload_end = "there is no verdict; see the standard error of cinnabar";
    return bench::write_results_file(path, unfinished.junit());
}

// The library is installed beside the others, or is in the build's own folder.
std::string path_of_preload() {
    std::error_code ignored;
    const auto program = std::filesystem::read_symlink("/proc/self/exe", ignored).parent_path();
    for (const char* place : {PRELOAD_INSTALLED, PRELOAD_BUILT})
        if (const auto path = (program / place).lexically_normal();
            std::filesystem::exists(path, ignored))
            return path;
    return program / PRELOAD_INSTALLED;
}

command::Progress new_progress() {
    return [line = std::make_shared<bench::TerminalProgress>()](const std::string& text) {
        line->by_now(text);
    };
}

// Adds what the options themselves do not set.
void complete(command::RunRequest& verb, const CLI::App& app) {
    crash::DirectoryOptions& options = verb.options;
    crash::Options& search = options.search;
    if (options.completes_rounds && app.count("--images") == 0)
        search.images_per_crash_point_max = UINT32_MAX;
    const crash::FailingCalls& calls = options.failing_calls;
    options.keeps_going = calls.keeps_going && !calls.any() && !calls.restarts;
    if (options.keeps_going && app.count("--violations") == 0) search.violations_max = UINT64_MAX;
    if (options.keeps_going && app.count("--fixes") == 0) search.fixes_max = 0;
    // The workload may go elsewhere.
    for (std::string* path : {&verb.file, &verb.directory, &search.image_folder,
                              &search.page_folder, &verb.replayed_file})
        if (!path->empty()) *path = std::filesystem::absolute(*path).string();
    verb.preload = path_of_preload();
    verb.say = [](const std::string& text) { say(text); };
    verb.new_progress = new_progress;
}

ExitCode crash_run(const command::RunRequest& verb) {
    if (verb.recover_command.empty() && verb.operations_file.empty())
        return end_with(Error{Errc::invalid_argument,
                              "--recover-cmd is required, or --operations; see --help",
                              {},
                              {}},
                        false);
    const os::Interruption interruption;
    remove_old_report(verb);
    if (const auto begun = begin_junit(verb); !begun) return end_with(begun.error(), false);
    if (verb.file.empty() && verb.directory.empty())
        return end_with(
            Error{Errc::invalid_argument, "--dir or --file is required; see --help", {}, {}},
            false);
    if (verb.workload.empty() &&
        (!verb.options.uses_recording || verb.options.failing_calls.restarts) &&
        (verb.replay.empty() || verb.directory.empty()))
        return end_with(
            Error{Errc::invalid_argument, "workload is required, after '--'; see --help", {}, {}},
            false);
    const bool is_file = verb.directory.empty();
    if (const auto valid = is_file ? check(verb) : Result<void>(); !valid)
        return end_with(valid.error(), false);
    if (const auto ours = claim_folder(verb); !ours) return end_with(ours.error(), false);
    if (!verb.replay.empty()) {
        if (const auto made =
                is_file ? command::replay_file(verb) : command::replay_directory(verb);
            !made)
            return end_with(made.error(), false);
        say("the image is in '" + verb.replayed_file + "'");
        return ExitCode::ok;
    }
    for (const std::string& input : {verb.operations_file, verb.queries_file})
        if (std::error_code ignored; std::filesystem::equivalent(input, verb.json_file, ignored))
            return end_with(Error{Errc::invalid_argument,
                                  "--json: '" + input + "' is an input; choose another name",
                                  {},
                                  {}},
                            false);
    if (const auto ok = check_results(verb.json_file); !ok) return end_with(ok.error(), false);
    const auto report = is_file ? command::test_file(verb) : command::test_directory(verb);
    return report ? deliver(verb, *report) : end_with(report.error(), false);
}

// Behind the options, in --help.
constexpr const char* kMore =
    "Examples:\n"
    "  cinnabar crash run --dir db --image-dir images \\\n"
    "      --recover-cmd ./check -- ./writer db\n"
    "  cinnabar crash run --file pool --image-dir images \\\n"
    "      --recover-cmd ./check -- ./writer pool\n"
    "  cinnabar crash run --dir db --image-dir images \\\n"
    "      --operations changes.sql --queries dump.sql -- sqlite3 db/test.db\n\n"
    "How it works:\n"
    "--dir traces the system calls of any program that writes files. --file follows one mapped\n"
    "file down to its cache lines, for persistent memory. There is a crash point before each\n"
    "sync or fence of the workload, and at its end. At each one, this command builds crash "
    "images:\n"
    "copies of the directory or file as a power failure could leave it. For each image it runs\n"
    "'CMD IMAGE' in a shell, with the workload's output so far on standard input. Whatever the\n"
    "workload has printed counts as acknowledged, so it must not buffer its output (fflush;\n"
    "python3 -u).\n\n"
    "This command exits with 8 if it finds a violation, and with 1 if the workload does something\n"
    "that is not modelled, which the report calls misuse.\n\n"
    "With --operations there is no CMD. The workload is started on each image, and gets the lines\n"
    "after the one in flight. It must answer as without a crash, with that line or without it.\n\n"
    "Exit codes of CMD:\n"
    "  0      The image recovered correctly.\n"
    "  1      Violation; the output of CMD describes it.\n"
    "  2      CMD rejected the image. This is a violation once anything has been acknowledged.\n"
    "  other  Violation, as is a signal or a timeout.\n\n"
    "With --dir:\n"
    "The directory stays as the workload's first run leaves it. Fixes, --replay and --recorded "
    "use\n"
    "the recording. Each run replaces 'cinnabar-recording*' and 'violation-N.dir' in the image\n"
    "directory. A client's output counts from the server's reply that led to it. If CMD changes\n"
    "its image, it is crash-tested too. The rest of this text concerns --file.\n\n"
    "Requirements for the workload:\n"
    "- It maps the file and makes data durable with its own flush instructions (x86-64),\n"
    "  libpmem2, libpmem, msync, fsync or fdatasync. With the first two, each store is traced.\n"
    "  Otherwise any subset of the stores between two calls may survive: of 8-byte words once\n"
    "  the workload flushes with libpmem, and of sectors otherwise.\n"
    "- It is dynamically linked.\n"
    "- Only one of its programs maps the file. A second one is an error.\n"
    "If CMD writes to the image and flushes it, it is crash-tested too.\n\n"
    "The workload is recorded until all of its processes have exited, and is then searched. If it\n"
    "dies or times out, what it did until then is searched. A signal during the\n"
    "search reports the results so far. Fixes are tried on the recording.\n\n"
    "Files:\n"
    "The file stays as the workload leaves it, so restore it before the next run. --replay "
    "restores\n"
    "it automatically from a copy in the image directory. Each run overwrites 'cinnabar-image',\n"
    "'cinnabar-run' and 'cinnabar-before' in that directory, and deletes the violation-N.image\n"
    "and violation-N.html files of earlier runs.\n";

// More than a year counts as a year.
template <class Unit>
void add_time_option(CLI::App& app, const char* name, std::chrono::milliseconds& time,
                     const char* help) {
    static constexpr uint64_t kMost = Unit(std::chrono::years(1)).count();
    const auto set = [&time](uint64_t count) { time = Unit(std::min(count, kMost)); };
    app.add_option_function<uint64_t>(name, set, help)->check(number_from(1));
}

// The options that decide which images are tried.
void add_search_options(CLI::App& app, crash::DirectoryOptions& options) {
    app.add_option("--seed", options.search.seed, "Seed for the random images [1]")
        ->check(number_from(0));
    app.add_option("--images", options.search.images_per_crash_point_max,
                   "Maximum number of images per crash point [1000]")
        ->check(number_from(1));
    add_time_option<std::chrono::seconds>(
        app, "--seconds", options.search_time_max,
        "Time budget: the search first tries a few images at every crash point, then "
        "more for this long [--dir: 5 to 30; --file: 60]");
    app.add_option("--random", options.search.random_images,
                   "How many of those images are chosen at random [100]")
        ->check(number_from(0));
    app.add_option("--sector-bytes", options.sector_bytes,
                   "Size of the unit that a disk writes atomically [512]")
        ->check(number_from(1));
}

// What is tested. Returns the option --dir.
CLI::Option* add_target_options(CLI::App& app, command::RunRequest& verb) {
    auto* directory =
        app.add_option("--dir", verb.directory, "The directory that the workload writes to")
            ->check(not_empty())
            ->type_name("DIR");
    app.add_option("--file", verb.file,
                   "Instead of --dir: the file that the workload maps, or its directory")
        ->excludes(directory)
        ->check(not_empty())
        ->type_name("PATH");
    app.add_flag("--calls-only", verb.traces_calls_only,
                 "With --file: follow libpmem and msync, but not the program's own instructions")
        ->excludes(directory);
    const auto set_model = [&verb](const std::string& name) {
        verb.options.model = name == "ext4" ? crash::FileModel::ext4 : crash::FileModel::posix;
    };
    app.add_option_function<std::string>(
           "--model", set_model,
           "What survives without a sync: nothing for certain (posix), or what ext4 keeps "
           "in order [posix]")
        ->needs(directory)
        ->transform(CLI::IsMember({"posix", "ext4"}, CLI::ignore_case).description(""))
        ->type_name("posix|ext4");
    add_size_option(app, "--dir-size", verb.options.bytes_max,
                    "Limit on the data of --dir plus its recording [4G]")
        ->needs(directory);
    return directory;
}

void add_directory_options(CLI::App& app, command::RunRequest& verb, CLI::Option* directory) {
    app.add_option("--jobs", verb.options.jobs,
                   "Number of recoveries that run at a time; each finds its number, from 0, in "
                   "$CINNABAR_SLOT [1]")
        ->needs(directory)
        ->check(number_from(1));
    crash::FailingCalls& calls = verb.options.failing_calls;
    const auto set_calls = [&calls](const std::set<std::string>& kinds) {
        calls.syncs = kinds.contains("sync");
        calls.writes = kinds.contains("write");
        calls.renames = kinds.contains("rename");
        calls.kills = kinds.contains("kill");
    };
    auto* failing =
        app.add_option_function<std::set<std::string>>(
               "--fail", set_calls,
               "Run the workload again for each of these calls, and make that call fail, or kill "
               "and restart the workload there; DIR is rewritten before each run")
            ->needs(directory)
            ->delimiter(',')
            ->allow_extra_args(false)
            ->transform(CLI::IsMember({"sync", "write", "rename", "kill"}, CLI::ignore_case)
                            .description(""))
            ->type_name("sync,write,rename,kill");
    auto* restart =
        app.add_flag("--restart", calls.restarts,
                     "Run the workload again on crash images, and test what it acknowledges then; "
                     "also after each call of --fail. DIR is rewritten before each run")
            ->needs(directory);
    const auto needs_runs = [failing, restart](const std::string&) {
        return failing->empty() && restart->empty() ? "requires --fail or --restart" : "";
    };
    app.add_option("--fail-runs", calls.runs_max,
                   "Maximum number of runs for --fail, and of restarts from crash images [50]")
        ->check(needs_runs)
        ->check(number_from(1));
    app.add_flag("--keep-going", calls.keeps_going,
                 "Go on after a violation until --seconds are over, and report each cause once; "
                 "with --fail or --restart, go on with their runs instead");
    app.add_flag("--complete", verb.options.completes_rounds,
                 "Complete the rounds of the search however long that takes, so that the verdict "
                 "is the same on every machine")
        ->needs(directory);
    app.add_option("--accept", verb.accepted_file,
                   "Known violations that do not fail the run: one line 'bounded cause' or 'cause' "
                   "of a report each; the first no longer matches when the violation grows")
        ->needs(directory)
        ->check(not_empty())
        ->type_name("FILE");
    auto* printed_only = app.add_flag_callback(
        "--printed-only", [&verb] { verb.options.replies_acknowledge = false; },
        "Count output from when it is printed, and not from the reply that led to it");
    app.add_flag("--recorded", verb.options.uses_recording,
                 "Search the recording of the last run in the image directory, without running the "
                 "workload")
        ->needs(directory)
        ->excludes(failing)
        ->excludes(printed_only);
}

// How an image is checked.
void add_check_options(CLI::App& app, command::RunRequest& verb) {
    auto* checker = app.add_option("--recover-cmd", verb.recover_command,
                                   "Shell command that recovers and checks one crash image")
                        ->check(not_empty())
                        ->type_name("CMD");
    auto* operations =
        app.add_option("--operations", verb.operations_file,
                       "Instead of --recover-cmd: feed the workload these lines, and compare its "
                       "answers after a crash with those without one")
            ->excludes(checker, "--fail", "--restart", "--recorded")
            ->check(not_empty())
            ->type_name("FILE");
    app.add_option("--queries", verb.queries_file,
                   "Further lines for the workload, after its operations, that print its data")
        ->needs(operations)
        ->check(not_empty())
        ->type_name("FILE");
}

}  // namespace

void add_crash_run(CLI::App& program, Chosen& chosen) {
    auto verb = std::make_shared<command::RunRequest>();
    crash::Options& search = verb->options.search;
    auto* app = program.add_subcommand("run",
                                       "Crash-test a program: run its recovery on the states that "
                                       "a power failure could leave in its files");
    app->footer(kMore);
    add_directory_options(*app, *verb, add_target_options(*app, *verb));
    app->add_option("--image-dir", search.image_folder,
                    "Directory for crash images; failing images are kept there")
        ->required()
        ->check(not_empty())
        ->type_name("DIR");
    add_check_options(*app, *verb);
    add_search_options(*app, verb->options);
    app->get_option("--complete")->excludes("--seconds");
    add_time_option<std::chrono::milliseconds>(*app, "--milliseconds", search.recovery_time_max,
                                               "Timeout for one recovery [10000]");
    add_size_option(*app, "--memory", search.recovery_memory_bytes_max,
                    "Memory limit for one recovery [1G]");
    add_time_option<std::chrono::seconds>(*app, "--workload-seconds",
                                          verb->options.workload_time_max,
                                          "Timeout for the workload [600]");
    app->add_option("--violations", search.violations_max,
                    "Stop after this many failing images [10], or after 3 that hang")
        ->check(number_from(1));
    app->add_option("--recovery-crashes", search.recovery_crashes_max,
                    "Number of recoveries that are themselves crash-tested [40]")
        ->check(number_from(0));
    app->add_option("--fixes", search.fixes_max,
                    "Number of suggested fixes to try; 0 also disables the search of --file at "
                    "earlier crash points [3]")
        ->check(number_from(0));
    // Not without FILE, as elsewhere: '--' would then end the option's words, and not all options.
    app->add_option("--json", verb->json_file,
                    "Write the report to FILE ('-': standard output), removing an earlier one")
        ->type_name("FILE");
    app->add_option("--junit", verb->junit_file, "Write the report to FILE as JUnit XML")
        ->check(not_empty())
        ->type_name("FILE");
    app->add_option("--page", search.page_folder, "Write an HTML page for each violation to DIR")
        ->type_name("DIR");
    auto* replay =
        app->add_option("--replay", verb->replay,
                        "Do not run recovery; rebuild the crash image that this replay token "
                        "names. The file and workload must be as in the original run")
            ->check(not_empty())
            ->type_name("LINE");
    auto* image = app->add_option("--image", verb->replayed_file,
                                  "Output file, or new directory, for --replay")
                      ->type_name("FILE");
    replay->needs(image);
    image->needs(replay);
    app->add_option("workload", verb->workload, "The program to test and its arguments, after '--'")
        ->type_name("WORKLOAD");
    run_when_chosen(*app, chosen, [verb, app] {
        complete(*verb, *app);
        return crash_run(*verb);
    });
}

}  // namespace cinnabar::tool
