// cinnabar crash run: runs a workload of the user's, in any language, and has the images that a
// crash could leave of its file recovered by a command. The crashing happens in the workload's
// process, in an object that is preloaded there; this program starts it, once more for each fix
// that is tried, and tells what came out.
#include <fcntl.h>
#include <sys/file.h>

#include <algorithm>
#include <bit>
#include <chrono>
#include <filesystem>
#include <memory>
#include <optional>
#include <span>
#include <utility>

#include "crash_verbs.hpp"
#include "crashkit/crash/file_before.hpp"
#include "crashkit/crash/inside.hpp"
#include "crashkit/explain/image_file.hpp"
#include "crashkit/explain/page.hpp"
#include "crashkit/explain/violation.hpp"
#include "folder.hpp"
#include "harness/results_file.hpp"
#include "interruption.hpp"
#include "old_report.hpp"
#include "option_checks.hpp"
#include "output.hpp"
#include "pool_options.hpp"
#include "preload/command_verdict.hpp"
#include "results.hpp"
#include "run_again.hpp"
#include "run_directory.hpp"
#include "run_report.hpp"
#include "run_workload.hpp"
#include "side_files.hpp"
#include "user_text.hpp"

namespace cinnabar::tool {

namespace {

// A note of what the file was at the end of a run.
constexpr const char* kMark = "left.txt";

// Before anything is done: the workload's process, which knows its build, comes later.
Result<void> check_replay(const std::string& line) {
    const size_t then = line.find(crash::kThen);
    if (const auto first = explain::read_replay(line.substr(0, then)); !first)
        return fail(first.error());
    if (then == line.npos) return {};
    if (const auto inside = explain::read_replay(line.substr(then + crash::kThen.size())); !inside)
        return fail(inside.error());
    return {};
}

Result<void> check(const RunRequest& verb) {
    if (const auto there = check_folder(
            verb.image_folder, " (--image-dir), preferably in memory, such as under /dev/shm");
        !there)
        return there;
    if (!verb.page_folder.empty())
        if (const auto there = check_folder(verb.page_folder, " (--page)"); !there) return there;
    const auto resolved = [](const std::string& path) {
        return std::filesystem::path(crash::without_links(path));
    };
    const auto file = resolved(verb.file);
    const auto is_in = [&](const std::string& own) {
        return !own.empty() && (file == resolved(own) || file.parent_path() == resolved(own));
    };
    for (const std::string& own : {verb.image_folder, verb.notes(), verb.before_folder()})
        if (is_in(own))
            return fail(Errc::invalid_argument,
                        "--image-dir: '" + verb.file +
                            "' is in that directory, whose files are overwritten; use a separate "
                            "directory for images");
    if (is_in(verb.page_folder) && file.filename().native().starts_with("violation-"))
        return fail(
            Errc::invalid_argument,
            "--page: '" + verb.file + "' is in that directory and would be overwritten by a page");
    if (!verb.json_file.empty() && file == resolved(verb.json_file))
        return fail(Errc::invalid_argument,
                    "--json: '" + verb.file + "' is the workload's file; choose another name");
    if (verb.memory_bytes == 0) return fail(Errc::invalid_argument, "--memory: '0' is below 1");
    if (const uint64_t bytes = verb.sector_bytes;
        bytes != 8 && (bytes < 64 || bytes > 4096 || !std::has_single_bit(bytes)))
        return fail(Errc::invalid_argument,
                    "--sector-bytes: with --file, use 8 or a power of two from 64 to 4096");
    if (!verb.replay.empty() && resolved(verb.file) == resolved(verb.replayed_file))
        return fail(Errc::invalid_argument,
                    "--image: '" + verb.file + "' is the workload's file; choose another name");
    return verb.replay.empty() ? Result<void>() : check_replay(verb.replay);
}

// It is this command's until it ends.
Result<void> claim_folder(const RunRequest& verb) {
    const int folder = ::open(verb.image_folder.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (folder < 0 || ::flock(folder, LOCK_EX | LOCK_NB) == 0) return {};
    ::close(folder);
    return fail(Errc::invalid_argument, "--image-dir: another crash run is using '" +
                                            verb.image_folder + "'; choose another directory");
}

Error no_report(const RunRequest& verb, const std::string& wrong) {
    std::error_code ignored;
    if (const auto unstarted = error_left(verb.note("unstarted.txt"))) return *unstarted;
    if (wrong.empty() && !std::filesystem::exists(verb.file, ignored))
        return {
            Errc::not_found, "the workload neither created nor mapped '" + verb.file + "'", {}, {}};
    return {
        Errc::not_found,
        wrong.empty()
            ? "the workload called neither libpmem nor msync with an address in '" + verb.file +
                  "', nor fsync after mapping it (inline flush instructions are not traced), or "
                  "it is statically linked, or it called _exit; --dir tests programs that "
                  "use write"
            : wrong + ", and there is no report",
        {},
        {}};
}

// The image that --replay names is there, or why it is not.
ExitCode deliver_replayed(const RunRequest& verb, const std::string& wrong) {
    if (Interruption::has_come()) return end_with(no_report(verb, wrong), false);
    if (text_of_file(verb.note("replayed.txt"))) {
        say("the image is in '" + verb.replayed_file + "'");
        return ExitCode::ok;
    }
    return end_with(error_left(verb.note("refused.txt")).value_or(no_report(verb, wrong)), false);
}

void remark_on_the_run(const RunRequest& verb, const std::string& left, crash::Report& report) {
    if (!left.empty() && text_of_file(verb.note("began.txt")) == left)
        report.remarks.push_back(
            {"the file started as the previous run left it, so the workload may have had nothing "
             "to do: restore the file to its state before that run",
             "", 1});
    if (text_of_file(verb.note("child.txt")))
        report.remarks.push_back(
            {"a process that the workload forked after mapping the file also flushes it, which is "
             "not traced: flush from one process only",
             "", 1});
}

// Who finds nothing may have looked at nothing, or had nothing to hold images against.
void remark_on_a_clean_run(const RunRequest& verb, crash::Report& report) {
    if (!report.clean() || !report.workload_end.empty()) return;
    if (report.recoveries > 0 && !text_of_file(verb.note("opened.txt")))
        report.remarks.push_back(
            {"the recovery command never opened its image: does it use the path that is passed as "
             "its last argument?",
             "", 1});
    const auto printed = text_of_file(verb.note("acknowledged"));
    if (!printed || printed->empty())
        report.remarks.push_back(
            {"the workload printed nothing, so no image was checked against an acknowledgement", "",
             1});
    else if (text_of_file(verb.note("late.txt")))
        report.remarks.push_back(
            {"all output of the workload came after its last crash point: is its output buffered? "
             "(fflush; python3 -u)",
             "", 1});
}

// The shell's words where it could not run the command: then no image was judged.
std::optional<std::string> command_failed(const crash::Report& report) {
    for (const crash::Violation& violation : report.violations)
        if (violation.what.starts_with(kCannotBeRun)) return violation.what;
    return std::nullopt;
}

ExitCode no_verdict(const RunRequest& verb, const std::string& failed) {
    return end_with(Error{Errc::invalid_argument,
                          "--recover-cmd '" + verb.recover_command + "': " + failed,
                          {},
                          {}},
                    false);
}

// Of the violation of this number, from 0.
std::string replay_command(const RunRequest& verb, const crash::Report& report, size_t number) {
    return verb.command_of(report.violations[number].replay, number);
}

// As people see it: the whole command in the place of the line that names an image.
crash::Report with_commands(const RunRequest& verb, crash::Report report) {
    for (size_t i = 0; i < report.violations.size(); ++i)
        if (std::string& replay = report.violations[i].replay; !replay.empty())
            replay = replay_command(verb, report, i);
    return report;
}

// The workload's process has written them, and knew neither.
void complete_pages(const RunRequest& verb, crash::Report& report) {
    for (size_t i = 0; i < report.violations.size(); ++i) {
        crash::Violation& violation = report.violations[i];
        const std::string page = std::exchange(violation.page_file, "");
        if (page.empty()) continue;
        const auto completed =
            explain::complete_page(page, violation, replay_command(verb, report, i));
        explain::note_file(completed, page, &crash::Violation::page_file, violation);
    }
}

ExitCode two_programs(const RunRequest& verb, const std::string& how) {
    return end_with(Error{Errc::invalid_argument,
                          "two programs of the workload map '" + verb.file + "'" + how +
                              "; test each in a separate run",
                          {},
                          {}},
                    false);
}

ExitCode no_violation(const RunRequest& verb, const std::string& wrong) {
    if (verb.directory.empty() && text_of_file(verb.note("second.txt")))
        return two_programs(verb, ", and only one was traced");
    if (wrong.empty()) return end_with(ExitCode::ok, verb.json_file == "-");
    return end_with(Error{Errc::io, wrong, {}, {}}, false);
}

// What is missing of what was known of a workload that came to no report.
std::string not_tried(const SoFar& so_far) {
    std::string rest = so_far.recovering != 0
                           ? "; its last crash point was only partly tested"
                           : "; its stores since the last crash point were not tested";
    if (so_far.is_last) return rest;
    return "; later results could not be saved because the image directory is full: only the "
           "violations are reported, on standard error";
}

// What the workload has left: a report, or where it died what was known until then. Errors:
// not_found (neither), io, and what kept the workload from being looked at.
Result<crash::Report> report_left(const RunRequest& verb, std::string wrong) {
    if (const auto failed = error_left(verb.note("failed.txt"))) return fail(*failed);
    const std::string path = verb.note("report.json");
    const auto json = text_of_file(path);
    if (json && !json->empty()) {
        auto report = report_of(*json, path);
        if (report) report->workload_end = wrong;
        return report;
    }
    if (json) wrong = not_whole(path).message;
    auto so_far = so_far_of(verb.note("so_far.json"));
    if (!so_far) return fail(so_far.error());
    if (!*so_far) return fail(json ? not_whole(path) : no_report(verb, wrong));
    crash::Report& report = (*so_far)->report;
    report.workload_end =
        (wrong.empty() ? "the process that maps the file died or called _exit" : wrong) +
        not_tried(**so_far);
    return std::move(report);
}

// Its calls alone are wrong: then nothing is said of the recovery.
bool is_misuse_alone(const crash::Report& report) {
    return std::ranges::all_of(report.violations, [](const crash::Violation& violation) {
        return violation.kind == crash::ViolationKind::misuse;
    });
}

// For whoever pastes a replay line.
void keep_file(const RunRequest& verb, const crash::FileBefore& before,
               const crash::Report& report) {
    if (report.clean() || is_misuse_alone(report)) return;
    if (const auto kept = before.keep_in(verb.before_folder()); !kept)
        say(kept.error().message + "; before a replay, restore '" + verb.file +
            "' to its state before this run");
}

// ... as it was before the run that the line is of, if that is known.
Result<void> put_file_back(const RunRequest& verb) {
    const auto kept = crash::FileBefore::kept_in(verb.before_folder(), verb.file);
    if (!kept) return fail(kept.error());
    return *kept ? (*kept)->put_back() : Result<void>();
}

// For the next run: what the file is now.
void leave_mark(const RunRequest& verb) {
    const std::string mark = crash::FileBefore(verb.file).mark();
    (void)explain::write_image(verb.note(kMark), std::as_bytes(std::span(mark)));
}

// The workload has run.
ExitCode deliver(const RunRequest& verb, const crash::Report& report) {
    const std::string& wrong = report.workload_end;
    const crash::Report shown = with_commands(verb, report);
    if (verb.json_file != "-") put(inert(shown.text(), LineBreaks::kept));
    if (const ExitCode code = write_results(report.json(), verb.json_file); code != ExitCode::ok)
        return code;
    const bool has_verdict =
        !report.clean() || !verb.directory.empty() || !text_of_file(verb.note("second.txt"));
    if (const ExitCode code = write_results(shown.junit(), has_verdict ? verb.junit_file : "");
        code != ExitCode::ok)
        return code;
    if (report.clean()) return no_violation(verb, wrong);
    if (!wrong.empty()) say(wrong);
    if (is_misuse_alone(report)) {
        say("no verdict on the recovery: the workload does something that is not traced or not "
            "modelled");
        return end_with(ExitCode::usage, verb.json_file == "-");
    }
    say("a crash can leave a state that recovery does not handle");
    return end_with(ExitCode::violation, verb.json_file == "-");
}

ExitCode replay(const RunRequest& verb, const std::string& preload) {
    if (const auto back = put_file_back(verb); !back) return end_with(back.error(), false);
    const auto wrong = run_workload(verb, preload);
    return wrong ? deliver_replayed(verb, *wrong) : end_with(wrong.error(), false);
}

ExitCode search(const RunRequest& verb, const std::string& preload) {
    FirstRun first{preload, crash::FileBefore(verb.file), place_of_input()};
    const std::string left = text_of_file(verb.note(kMark)).value_or("");
    const SideFiles side_files(verb.file);
    const auto begin = std::chrono::steady_clock::now();
    const auto wrong = run_workload(verb, preload);
    if (!wrong) return end_with(wrong.error(), false);
    if (text_of_file(verb.note("together.txt")))
        return two_programs(verb, " at the same time, so their stores cannot be told apart");
    auto report = report_left(verb, *wrong);
    if (!report) return end_with(report.error(), false);
    if (const auto failed = command_failed(*report)) return no_verdict(verb, *failed);
    const auto mapped = text_of_file(verb.note("file.txt"));
    const auto other_files = mapped ? side_files.remark(*mapped) : std::nullopt;
    if (verb.fixes > 0 && !Interruption::has_come()) {
        first.time = std::chrono::duration_cast<std::chrono::milliseconds>(
            std::chrono::steady_clock::now() - begin);
        first.lines_printed = lines_printed(verb);
        search_depth_first(verb, first, *report);
        run_again(verb, first, *report);
    }
    complete_pages(verb, *report);
    keep_file(verb, first.before, *report);
    if (other_files) report->remarks.push_back(*other_files);
    remark_on_the_run(verb, left, *report);
    remark_on_a_clean_run(verb, *report);
    return deliver(verb, *report);
}

ExitCode crash_directory(const RunRequest& verb) {
    if (const auto ours = claim_folder(verb); !ours) return end_with(ours.error(), false);
    if (!verb.replay.empty()) {
        if (const auto made = replay_directory(verb); !made) return end_with(made.error(), false);
        say("the image is in '" + verb.replayed_file + "'");
        return ExitCode::ok;
    }
    if (const auto ok = check_results(verb.json_file); !ok) return end_with(ok.error(), false);
    const auto report = test_directory(verb);
    return report ? deliver(verb, *report) : end_with(report.error(), false);
}

// A run that ends without a report must not leave the passing one of an earlier run.
Result<void> begin_junit(const RunRequest& verb) {
    const std::string& path = verb.junit_file;
    if (path.empty() || !verb.replay.empty()) return {};
    const auto is_same = [&](const std::string& other) {
        return !other.empty() && crash::without_links(std::filesystem::absolute(other)) ==
                                     crash::without_links(std::filesystem::absolute(path));
    };
    std::error_code ignored;
    if (path == "-" || path == "--" || std::filesystem::is_other(path, ignored) ||
        is_same(verb.file) || is_same(verb.json_file) || is_same(verb.accepted_file))
        return fail(Errc::invalid_argument, "--junit: name a regular file of its own");
    crash::Report unfinished;
    unfinished.workload_end = "there is no verdict; see the standard error of cinnabar";
    return bench::write_results_file(path, unfinished.junit());
}

ExitCode crash_run(const RunRequest& verb) {
    const Interruption interruption;
    remove_old_report(verb);
    if (const auto begun = begin_junit(verb); !begun) return end_with(begun.error(), false);
    if (verb.file.empty() && verb.directory.empty())
        return end_with(
            Error{Errc::invalid_argument, "--dir or --file is required; see --help", {}, {}},
            false);
    if (verb.workload.empty() && !verb.uses_recording &&
        (verb.replay.empty() || verb.directory.empty()))
        return end_with(
            Error{Errc::invalid_argument, "workload is required, after '--'; see --help", {}, {}},
            false);
    if (!verb.directory.empty()) return crash_directory(verb);
    if (const auto valid = check(verb); !valid) return end_with(valid.error(), false);
    if (const auto ours = claim_folder(verb); !ours) return end_with(ours.error(), false);
    if (const auto ok = check_results(verb.json_file); !ok) return end_with(ok.error(), false);
    const auto preload = find_preload();
    if (!preload) return end_with(preload.error(), false);
    if (const auto made = verb.make_notes(); !made) return end_with(made.error(), false);
    const ExitCode code = verb.replay.empty() ? search(verb, *preload) : replay(verb, *preload);
    leave_mark(verb);  // whatever came of it, the workload has run
    return code;
}

// Behind the options, in --help.
constexpr const char* kMore =
    "Examples:\n"
    "  cinnabar crash run --dir db --image-dir images --recover-cmd ./check -- ./writer db\n"
    "  cinnabar crash run --file pool --image-dir images --recover-cmd ./check -- ./writer pool\n\n"
    "How it works:\n"
    "--dir traces the system calls of any program that writes files. --file follows one mapped\n"
    "file down to its cache lines, for persistent memory. There is a crash point before each\n"
    "sync or fence of the workload, and at its end. At each one, this command builds crash "
    "images:\n"
    "copies of the directory or file as a power failure could leave it. For each image it runs\n"
    "'CMD IMAGE' in a shell, with the workload's output so far on standard input. Whatever the\n"
    "workload has printed counts as acknowledged, so it must not buffer its output (fflush;\n"
    "python3 -u).\n"
    "This command exits with 8 if it finds a violation, and with 1 if the workload does something\n"
    "that is not modelled, which the report calls misuse.\n\n"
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
    "- It maps the file and makes data durable with libpmem, msync, fsync or fdatasync. The\n"
    "  order of the stores between two such calls is not traced, so any subset may survive:\n"
    "  of 8-byte words once the workload flushes with libpmem, and of sectors otherwise.\n"
    "- It is dynamically linked, stores from one thread, and ends by calling exit.\n"
    "- Only one of its programs maps the file. A second one is an error.\n"
    "If CMD writes to the image with libpmem or msync, it is crash-tested too.\n"
    "The run ends when all of the workload's processes have exited. If the workload dies, calls\n"
    "_exit or times out, the results so far are reported. A signal to this command also reports\n"
    "them, after ending the workload's processes.\n\n"
    "After a violation:\n"
    "The workload is rerun from the original file, to find the earliest failing crash point and "
    "to\n"
    "try each suggested fix. A rerun gets the same standard input if that is a file, and empty "
    "input\n"
    "otherwise.\n\n"
    "Files:\n"
    "The file stays as the workload leaves it, so restore it before the next run. --replay "
    "restores\n"
    "it automatically from a copy in the image directory. Each run overwrites 'cinnabar-image',\n"
    "'cinnabar-run' and 'cinnabar-before' in that directory, and deletes the violation-N.image\n"
    "and violation-N.html files of earlier runs.\n";

// The options that decide which images are tried.
void add_search_options(CLI::App& app, RunRequest& verb) {
    app.add_option("--seed", verb.seed, "Seed for the random images [1]")->check(number_from(0));
    app.add_option("--images", verb.images, "Maximum number of images per crash point [1000]")
        ->check(number_from(1));
    app.add_option("--seconds", verb.seconds,
                   "Time budget: the search first tries a few images at every crash point, then "
                   "more until this time has passed [--dir: 5 to 30; --file: 60]")
        ->check(number_from(1));
    app.add_option("--random", verb.random_images,
                   "How many of those images are chosen at random [100]")
        ->check(number_from(0));
    app.add_option("--sector-bytes", verb.sector_bytes,
                   "Size of the unit that a disk writes atomically [512]")
        ->check(number_from(1));
}

// What is tested. Returns the option --dir.
CLI::Option* add_target_options(CLI::App& app, RunRequest& verb) {
    auto* directory =
        app.add_option("--dir", verb.directory, "The directory that the workload writes to")
            ->check(not_empty())
            ->type_name("DIR");
    app.add_option("--file", verb.file,
                   "Instead of --dir: the file that the workload maps, or its directory")
        ->excludes(directory)
        ->check(not_empty())
        ->type_name("PATH");
    app.add_option("--model", verb.model,
                   "What survives without a sync: nothing for certain (posix), or what ext4 keeps "
                   "in order [posix]")
        ->needs(directory)
        ->transform(CLI::IsMember({"posix", "ext4"}, CLI::ignore_case).description(""))
        ->type_name("posix|ext4");
    add_size_option(app, "--dir-size", verb.directory_bytes,
                    "Limit on the data of --dir plus its recording [4G]")
        ->needs(directory);
    return directory;
}

void add_directory_options(CLI::App& app, RunRequest& verb, CLI::Option* directory) {
    app.add_option("--jobs", verb.jobs,
                   "Number of recoveries that run at a time; each finds its number, from 0, in "
                   "$CINNABAR_SLOT [1]")
        ->needs(directory)
        ->check(number_from(1));
    auto* failing =
        app.add_option(
               "--fail", verb.failing_calls,
               "Run the workload again for each of these calls, and make that call fail, or kill "
               "and restart the workload there; DIR is rewritten before each run")
            ->needs(directory)
            ->delimiter(',')
            ->allow_extra_args(false)
            ->transform(CLI::IsMember({"sync", "write", "rename", "kill"}, CLI::ignore_case)
                            .description(""))
            ->type_name("sync,write,rename,kill");
    app.add_option("--fail-runs", verb.failing_runs, "Maximum number of runs for --fail [50]")
        ->needs(failing)
        ->check(number_from(1));
    app.add_flag("--restart", verb.restarts,
                 "After each failing call, run the workload once more with the page cache intact")
        ->needs(failing);
    app.add_flag("--keep-going", verb.keeps_going,
                 "Go on with --fail after a violation, and report each cause once")
        ->needs(failing);
    app.add_flag("--complete", verb.completes_rounds,
                 "Complete the rounds of the search however long that takes, so that the verdict "
                 "is the same on every machine")
        ->needs(directory);
    app.add_option("--accept", verb.accepted_file,
                   "Known violations that do not fail the run: one line 'cause' of a report each")
        ->needs(directory)
        ->check(not_empty())
        ->type_name("FILE");
    auto* printed_only =
        app.add_flag("--printed-only", verb.is_printed_only,
                     "Count output from when it is printed, and not from the reply that led to it")
            ->needs(directory);
    app.add_flag("--recorded", verb.uses_recording,
                 "Search the recording of the last run in the image directory, without running the "
                 "workload")
        ->needs(directory)
        ->excludes(failing)
        ->excludes(printed_only);
}

}  // namespace

void add_crash_run(CLI::App& program, Chosen& chosen) {
    auto verb = std::make_shared<RunRequest>();
    auto* app = program.add_subcommand("run",
                                       "Crash-test a program: run its recovery on the states that "
                                       "a power failure could leave in its files");
    app->footer(kMore);
    add_directory_options(*app, *verb, add_target_options(*app, *verb));
    app->add_option("--image-dir", verb->image_folder,
                    "Directory for crash images; failing images are kept there")
        ->required()
        ->check(not_empty())
        ->type_name("DIR");
    app->add_option("--recover-cmd", verb->recover_command,
                    "Shell command that recovers and checks one crash image")
        ->required()
        ->check(not_empty())
        ->type_name("CMD");
    add_search_options(*app, *verb);
    app->get_option("--complete")->excludes("--seconds");
    app->add_option("--milliseconds", verb->milliseconds, "Timeout for one recovery [10000]")
        ->check(number_from(1));
    add_size_option(*app, "--memory", verb->memory_bytes, "Memory limit for one recovery [1G]");
    app->add_option("--workload-seconds", verb->workload_seconds,
                    "Timeout for the workload, excluding recoveries [600]")
        ->check(number_from(1));
    app->add_option("--violations", verb->violations,
                    "Stop after this many failing images [10], or after 3 that hang")
        ->check(number_from(1));
    app->add_option("--recovery-crashes", verb->recovery_crashes,
                    "Number of recoveries that are themselves crash-tested [40]")
        ->check(number_from(0));
    app->add_option("--fixes", verb->fixes,
                    "Number of suggested fixes to try, one rerun each; 0 disables all reruns [3]")
        ->check(number_from(0));
    // Not without FILE, as elsewhere: '--' would then end the option's words, and not all options.
    app->add_option("--json", verb->json_file,
                    "Write the report to FILE ('-': standard output), removing an earlier one")
        ->type_name("FILE");
    app->add_option("--junit", verb->junit_file, "Write the report to FILE as JUnit XML")
        ->check(not_empty())
        ->type_name("FILE");
    app->add_option("--page", verb->page_folder, "Write an HTML page for each violation to DIR")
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
        if (verb->completes_rounds && app->count("--images") == 0) verb->images = UINT32_MAX;
        // The workload may go elsewhere.
        for (std::string* path : {&verb->file, &verb->directory, &verb->image_folder,
                                  &verb->page_folder, &verb->replayed_file})
            if (!path->empty()) *path = std::filesystem::absolute(*path).string();
        return crash_run(*verb);
    });
}

}  // namespace cinnabar::tool
