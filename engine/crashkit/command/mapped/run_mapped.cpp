#include "crashkit/command/mapped/run_mapped.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <memory>

#include "crashkit/command/mapped/mapped_recording.hpp"
#include "crashkit/command/mapped/recovery_command.hpp"
#include "crashkit/command/mapped/run_workload.hpp"
#include "crashkit/command/mapped/side_file_history.hpp"
#include "crashkit/command/mapped/side_files.hpp"
#include "crashkit/command/mapped/workload_watcher.hpp"
#include "crashkit/explain/image_file.hpp"
#include "crashkit/mapped/mapped_subject.hpp"
#include "crashkit/mapped/record/file_before.hpp"
#include "crashkit/search/reply_remarks.hpp"
#include "crashkit/search/tracing_remarks.hpp"
#include "os/interruption.hpp"
#include "os/leftover_processes.hpp"

namespace cinnabar::crash::command {

namespace {

constexpr std::chrono::milliseconds kMappedSearchTime(60'000);
// It is less than the time that Docker leaves between SIGTERM and SIGKILL.
constexpr std::chrono::seconds kSearchAfterSignal(8);
constexpr const char* kLeftNote = "left.txt";  // the mark of the file at the end of the last run
constexpr const char* kFailedCall =
    "a system call of the workload failed with EFAULT, probably because the kernel cannot write to "
    "the file's mapping while stores are traced; give that call other memory (setvbuf for stdio)";
constexpr const char* kUnseenMapping =
    "the file was mapped by a system call that bypasses the C library, so the flushes before the "
    "first call of libpmem or msync were not traced; map it with the C library's mmap";
constexpr const char* kBlockedFaults =
    "limit: a thread that has blocked SIGSEGV dies when it stores to the file or flushes it; if "
    "the "
    "workload dies only under this command, leave that signal unblocked, or use --calls-only";

// Why the recording proves nothing, even if all of its images pass.
std::optional<std::string> reason_for_no_verdict(const NoteList& notes) {
    if (notes.has(Note::Kind::failed_call)) return kFailedCall;
    if (notes.has(Note::Kind::unseen_mapping)) return kUnseenMapping;
    return std::nullopt;
}

bool may_have_died_of_tracing(const NoteList& notes) {
    return notes.has(Note::Kind::guarded) && notes.has(Note::Kind::segmentation_fault);
}

// It ends the message about a workload that has failed before any recording.
std::string possible_harm(const NoteList& notes) {
    if (may_have_died_of_tracing(notes)) return std::string("; ") + kBlockedFaults;
    if (notes.has(Note::Kind::interrupted_wait)) return std::string("; ") + kInterruptedWaitRemark;
    return "";
}

void clear(const Notes& notes) {
    std::error_code ignored;
    const auto folder = std::filesystem::path(notes.prefix).parent_path();
    for (const auto& entry : std::filesystem::directory_iterator(folder, ignored))
        if (entry.path().native().starts_with(notes.prefix)) ::unlink(entry.path().c_str());
}

// The workload's recording and the recovery command, as the subject of a test.
class CommandTest {
  public:
    CommandTest(const RunRequest& request, Commands& commands, const MappedRecording& recording)
        : request_(request), commands_(commands), recording_(recording) {
        options_.recovery_time_max += commands.time_for_workload();
        if (commands.recovery_continues_workload()) workers_->expect_no_idempotence();
        // Processes that recoveries leave behind become children of this one.
        workers_->go_on_while([this] {
            while (::waitpid(-1, nullptr, WNOHANG) > 0) continue;
            return !error_ && os::Interruption::signals_so_far() == earlier_signals_ &&
                   (earlier_signals_ == 0 ||
                    TimeBudget::Clock::now() < began_ + kSearchAfterSignal);
        });
    }
    ~CommandTest() {
        workers_.reset();
        if (const std::string left = descendants_.kill(); !left.empty())
            request_.say("the recovery command has ended" + left);
    }
    CommandTest(const CommandTest&) = delete;
    CommandTest& operator=(const CommandTest&) = delete;

    const Options& options() const { return options_; }
    // What has kept a recovery from being judged, and so has ended the search.
    const std::optional<Error>& error() const { return error_; }
    bool has_refused_all() const { return has_refused_ && accepted_at_ == kNever; }

    // Whether release 0.5.0 would have recorded the workload, or a recovery so far, differently.
    bool depends_on_rules() const { return depends_on_rules_; }
    std::string marked(const std::string& token) const {
        return depends_on_rules_ && !token.empty() ? token + std::string(kCurrentRulesMark) : token;
    }

    bool is_failure_to_run(const Violation& violation) const {
        return failures_to_run_.contains(violation.what);
    }

    // Says what may have kept the recovery command from checking its images.
    void add_remarks(Report& report) const {
        if (const auto remark = remark_on(
                side_files_.unfollowed(),
                "limit: the recovery command does not see these paths as they were at the crash, "
                "because it changes them too, or they are not regular files"))
            report.remarks.push_back(*remark);
        commands_.add_remarks(report);
        if (!report.clean() || report.stopped || report.recoveries == 0) return;
        if (has_refused_)
            report.remarks.push_back(
                {"the recovery command refused images with exit code 2, which is accepted before "
                 "the first acknowledgement",
                 "", 1});
        if (!command_.has_opened_an_image())
            report.remarks.push_back(
                {"the recovery command never opened its image: does it use the path that is passed "
                 "as its last argument?",
                 "", 1});
    }

    Result<MappedSubject> start() {
        if (const auto chosen = choose_side_files(); !chosen) return fail(chosen.error());
        changes_ = side_files_.dates();
        if (const auto shown = command_.set_input(""); !shown) return fail(shown.error());
        if (const auto started = workers_->start(); !started) return fail(started.error());
        return MappedSubject{
            .play = [this](const Sink& sink) { return play(sink); },
            .workers = *workers_,
            .check = [this](auto, auto&) { return verdict_on_last_recovery(); },
            .history = history_,
            .record_recovery = [this](auto& image, Domain) { return record_recovery(image); },
            .output = recording_.output(),
            .show_output =
                [this](uint64_t length) {
                    return command_.set_input({recording_.output().data(), length})
                        .and_then([this] { return side_files_.show(date_); });
                },
            .promise_of = [this](auto& line) { return commands_.promise_of(line); },
            .replay_text = [this](
                               auto& token,
                               size_t index) { return request_.command_of(marked(token), index); }};
    }

  private:
    static constexpr uint64_t kNever = UINT64_MAX;

    // A side file may also describe a pool that is still being created. So its change forbids a
    // refusal only if the command has accepted an image from before that change.
    std::string verdict_on_last_recovery() {
        const std::string_view printed(recording_.output().data(), command_.input_bytes());
        const auto judged = commands_.judge(command_.last_output(), printed);
        if (!judged) {
            error_ = judged.error();
            return {};
        }
        const RecoveryEnd& end = *judged;
        if (end.accepts()) accepted_at_ = std::min(accepted_at_, date_);
        has_refused_ = has_refused_ || end.refuses();
        const auto change = changes_.upper_bound(accepted_at_);
        const bool is_acknowledged =
            !printed.empty() || (change != changes_.end() && *change <= date_);
        std::string what = end.verdict(is_acknowledged, options_.recovery_memory_bytes_max);
        if (end.could_not_run()) failures_to_run_.insert(what);
        return what;
    }

    // A change of a side file may acknowledge something, like output.
    Result<void> play(const Sink& sink) {
        return recording_.play(sink, [&](uint64_t date) {
            date_ = date;
            if (changes_.contains(date)) sink({Event::Kind::print});
        });
    }

    // One traced recovery shows which of them the command needs. The others are left alone.
    Result<void> choose_side_files() {
        if (side_files_.empty()) return {};
        const std::string path = request_.image_folder() + "/cinnabar-image";
        const auto become = [&] {
            ::setpgid(0, 0);  // The command may signal its whole process group.
            command_.become(path, ::open("/dev/null", O_WRONLY));
        };
        ::unlink(path.c_str());
        const auto ending =
            explain::write_file(path, recording_.last_image().view())
                .and_then([&] { return command_.set_input(recording_.output()); })
                .and_then([&] {
                    return run_to_end(
                        request_,
                        {.become = [&] { watch_looks(become, request_.notes()); },
                         .file = path,
                         .notes = {request_.notes().path_of("inside.")},
                         .time_max = 4 * options_.recovery_time_max + std::chrono::seconds(1)});
                });
        ::unlink(path.c_str());
        if (!ending) return fail(ending.error());
        const std::string used = request_.notes().take(kLookedAtNote);
        return side_files_.keep_only(FieldReader{used}.next<UsedPaths>());
    }

    // It runs where the other recoveries run, so a path that it stores stays valid. The worker
    // creates its own file there again.
    Result<Play> record_recovery(const sim::SparseView& image) {
        if (os::Interruption::has_come()) return fail(Errc::io, "");
        const Notes notes{request_.notes().path_of("inside.")};
        const std::string path = request_.image_folder() + "/cinnabar-image";
        clear(notes);
        ::unlink(path.c_str());
        if (const auto written = explain::write_file(path, image); !written)
            return fail(written.error());
        const auto ending = record(
            request_,
            {
                .become = [&] { command_.become_repair(path, ::open("/dev/null", O_WRONLY)); },
                .file = path,
                .notes = notes,
                .time_max = 4 * options_.recovery_time_max + std::chrono::seconds(20),
            });
        ::unlink(path.c_str());
        if (!ending) return fail(ending.error());
        const auto recording = std::make_shared<MappedRecording>(notes, rules_for(request_));
        if (os::Interruption::has_come()) return fail(Errc::io, "");
        if (!recording->exists() && commands_.recovery_continues_workload())
            return fail(Errc::not_found, "");  // It was the operations that stored to the image.
        if (!recording->exists()) return [](const Sink&) { return Result<void>(); };
        if (const auto whole = recording->check_complete(); !whole) return fail(whole.error());
        const NoteList& noted = recording->notes();
        depends_on_rules_ = depends_on_rules_ || recording->depends_on_rules();
        constexpr const char* kTwoPrograms =
            "two programs of the recovery command store to the image, and only one is traced";
        if (noted.has(Note::Kind::together)) return fail(Errc::io, kTwoPrograms);
        if (noted.has(Note::Kind::unseen)) return fail(Errc::io, noted.last(Note::Kind::unseen));
        if (noted.has(Note::Kind::unseen_mapping)) return fail(Errc::io, kUnseenMapping);
        if (noted.has(Note::Kind::failed_call))
            return fail(Errc::io, "a system call of the traced recovery failed with EFAULT");
        const std::string untraced = noted.has(Note::Kind::second) ? kTwoPrograms
                                     : !recording->has_ended()
                                         ? "the recovery command called _exit, died or hung"
                                         : "";
        return [recording, untraced](const Sink& sink) {
            if (!untraced.empty())
                sink(
                    {Event::Kind::problem, untraced, static_cast<uint64_t>(ViolationKind::misuse)});
            return recording->play(sink);
        };
    }

    const RunRequest& request_;
    Commands& commands_;
    const MappedRecording& recording_;
    const int earlier_signals_ = os::Interruption::signals_so_far();
    const TimeBudget::Clock::time_point began_ = TimeBudget::Clock::now();
    SideFileHistory side_files_{recording_.observations()};
    uint64_t date_ = 0;              // Of the event that is being played.
    std::set<uint64_t> changes_;     // The dates at which side files change.
    uint64_t accepted_at_ = kNever;  // The earliest date with an image that was accepted.
    bool has_refused_ = false;
    bool depends_on_rules_ = recording_.depends_on_rules();
    std::set<std::string> failures_to_run_;
    std::optional<Error> error_;
    const os::LeftoverProcesses descendants_;
    RecoveryCommand command_{commands_, request_.notes(),
                             recording_.notes().last(Note::Kind::environment)};
    Options options_ = request_.options.search;
    const Test test_{.recover_file = [this](auto& image) { return command_.run(image); }};
    const History history_;
    std::optional<Workers> workers_{std::in_place, test_, options_};
};

Result<void> begin_run(const RunRequest& request) {
    std::error_code error;
    for (const std::string& folder : {request.notes_folder(), request.before_folder()})
        if (std::filesystem::is_symlink(folder, error))
            return fail(
                Errc::io,
                "'" + folder + "' is a symbolic link; this command does not replace its target");
    const std::string folder = request.notes_folder(),
                      output = request.notes().path_of(kOutputNote);
    std::filesystem::create_directory(folder, error);
    if (error) return fail(Errc::io, "'" + folder + "' cannot be created: " + error.message());
    clear(request.notes());
    if (auto created = explain::write_file(output, {}); !created) return created;
    // A workload that becomes another user needs to write the folder and its notes, and to read its
    // output.
    request.notes().write(kNoteFile);
    if (struct stat status = {}; ::stat(folder.c_str(), &status) == 0) {
        const mode_t writers = status.st_mode & (S_IWGRP | S_IWOTH);
        ::chmod(output.c_str(), S_IRUSR | S_IWUSR | writers << 1);
        ::chmod(request.notes().path_of(kNoteFile).c_str(), S_IRUSR | S_IWUSR | writers);
    }
    return {};
}

// If a directory was named, the recorded file is one that the workload has created.
Result<void> undo_first_attempt(const RunRequest& request, const FileBefore& before) {
    const NoteList notes(request.notes());
    std::error_code ignored;
    if (std::filesystem::is_directory(request.file, ignored)) {
        ::unlink(notes.last(Note::Kind::path).c_str());
    } else if (notes.has(Note::Kind::mapped_file)) {
        if (auto restored = before.put_back(); !restored) return restored;
    }
    return begin_run(request);
}

// Returns how the workload has ended, if not well.
Result<std::string> record_workload(const RunRequest& request, const Commands& commands,
                                    const FileBefore& before) {
    const Notes notes = request.notes();
    const auto become = [&] {
        const int output =
            ::open(notes.path_of(kOutputNote).c_str(), O_WRONLY | O_APPEND | O_CLOEXEC);
        // Without its output, no acknowledgement would be checked.
        if (output < 0 || ::dup2(output, STDOUT_FILENO) < 0) {
            std::perror("cinnabar: cannot record the workload's output");
            ::_exit(126);
        }
        commands.become_workload();
    };
    Recorded program{.become = become,
                     .file = request.file,
                     .notes = notes,
                     .time_max = request.options.workload_time_max,
                     .waits_for_descendants = true,
                     .is_traced = request.options.replies_acknowledge};
    auto ending = record(request, program);
    if (const auto reason = notes.read(kUntracedNote)) {
        const auto restored = undo_first_attempt(request, before);
        if (!restored) return fail(restored.error());
        notes.write(kUntracedNote, *reason);
        program.is_traced = false;
        ending = record(request, program);
    }
    const std::string mark = FileBefore(request.file).mark();
    notes.write(kLeftNote, mark.empty() ? "unknown" : mark);
    return ending;
}

// If the last note did not fit, some output or another note may be missing too.
Result<void> check_last_note(const Notes& notes) {
    if (!notes.read(kLeftNote).value_or("").empty()) return {};
    return fail(Errc::io, "'" + notes.path_of(kLeftNote) +
                              "' was not written completely: is the file system full?");
}

Result<void> check_recorded(const RunRequest& request, const Result<std::string>& ending,
                            const MappedRecording& recording) {
    if (recording.notes().has(Note::Kind::together))
        return fail(Errc::invalid_argument,
                    "two programs of the workload map '" + request.file +
                        "' at the same time, so their stores cannot be told apart; test each in a "
                        "separate run");
    if (!ending) return fail(ending.error());
    const bool ends_now =
        os::Interruption::has_come() && (!recording.exists() || !request.replay.empty());
    if (ends_now && ending->empty()) return fail(Errc::io, os::Interruption::text());
    if (ends_now || (!recording.exists() && !ending->empty()))
        return fail(Errc::not_found,
                    *ending + ", and there is no report" + possible_harm(recording.notes()));
    if (recording.exists())
        return recording.check_complete().and_then(
            [&] { return check_last_note(request.notes()); });
    std::error_code ignored;
    if (!std::filesystem::exists(request.file, ignored))
        return fail(Errc::not_found,
                    "the workload neither created nor mapped '" + request.file + "'");
    return fail(Errc::not_found,
                "the workload called neither libpmem nor msync with an address in '" +
                    request.file +
                    "', nor fsync after mapping it, and no flush instruction was seen there; or "
                    "it is statically linked, or replaces LD_PRELOAD instead of appending to it; "
                    "--dir tests programs that use write");
}

Result<Report> search(const RunRequest& request, Commands& commands,
                      const MappedRecording& recording, bool& blames_untraced_store) {
    if (os::Interruption::has_come())
        request.say("searching what was recorded, for up to " +
                    std::to_string(kSearchAfterSignal.count()) + " s; another signal ends that");
    CommandTest test(request, commands, recording);
    auto subject = test.start();
    if (!subject) return fail(subject.error());
    const Progress progress = request.new_progress();
    subject->on_progress = [&, shown = TimeBudget::Clock::time_point()](
                               const char* stage, const Search& search) mutable {
        const auto now = TimeBudget::Clock::now();
        if (now - shown < std::chrono::milliseconds(200)) return;
        shown = now;
        progress(stage + search.progress());
    };
    subject->is_recorded = true;
    subject->on_finding = [&](const explain::Finding& finding) {
        blames_untraced_store = blames_untraced_store || finding.loses_untraced_store;
    };
    const auto time = request.options.search_time_max;
    auto report = test_mapped(*subject, test.options(),
                              {.time_max = time.count() == 0 ? kMappedSearchTime : time,
                               .is_first_pass_certain = true,
                               .keeps_going = request.options.keeps_going});
    if (test.error() && !os::Interruption::has_come()) return fail(*test.error());
    if (!report) return report;
    for (const Violation& violation : report->violations)
        if (test.is_failure_to_run(violation))
            return fail(Errc::invalid_argument,
                        "--recover-cmd '" + request.recover_command + "': " + violation.what);
    if (report->clean() && !report->stopped && recording.has_ended() && test.has_refused_all())
        return fail(Errc::invalid_argument,
                    "the recovery command refused every image with exit code 2, so nothing was "
                    "checked; run it on the file to see why");
    test.add_remarks(*report);
    for (Violation& violation : report->violations)
        violation.replay = test.marked(violation.replay);
    return report;
}

// A script may overlook the death of a program, as in a pipeline.
void add_unnoticed_faults(const MappedRecording& recording, Report& report) {
    for (const Observation& one : recording.observations()) {
        if (one.kind != Observation::Kind::fault) continue;
        Violation& violation = report.violations.emplace_back();
        violation.kind = ViolationKind::crashed;
        violation.what = "a process of the workload died: " + one.bytes;
        violation.where = "the run";
    }
}

// `left` is the mark of the file as the previous run left it.
void add_remarks(const RunRequest& request, const MappedRecording& recording,
                 const std::string& left, bool blames_untraced_store, Report& report) {
    const auto remark_if = [&](bool is_so, const char* rule) {
        if (is_so) report.remarks.push_back({rule, "", 1});
    };
    remark_if(!left.empty() && recording.notes().last(Note::Kind::began_with) == left,
              "the file started as the previous run left it, so the workload may have had nothing "
              "to do: restore the file to its state before that run");
    remark_if(recording.notes().has(Note::Kind::child),
              "a process that the workload forked after mapping the file also flushes it, which is "
              "not traced: flush from one process only");
    const std::vector<Observation>& observed = recording.observations();
    remark_if(!report.clean() && std::ranges::any_of(observed, &Observation::is_dated_back),
              kDatedBackRemark);
    if (const auto reason = request.notes().read(kUntracedNote))
        report.remarks.push_back(
            {"replies and other files were not followed, so only what is printed counts as "
             "acknowledged",
             *reason, 1});
    remark_if(request.traces_calls_only || !kCanTraceInstructions,
              "the program's own flush instructions were not traced, and libpmem2 was left to sync "
              "the sectors of a disk");
    remark_if(may_have_died_of_tracing(recording.notes()), kBlockedFaults);
    remark_if(recording.notes().has(Note::Kind::interrupted_wait) && !report.workload_end.empty(),
              kInterruptedWaitRemark);
    remark_if(
        !report.clean() &&
            std::ranges::count(observed, Observation::Kind::boot_id, &Observation::kind) != 0,
        "limit: the workload reads the kernel's boot id, which the recovery finds unchanged; "
        "a program that then trusts data without a sync needs --dir, which gives it a new id");
    remark_if(recording.notes().has(Note::Kind::transactions), kTransactionsRemark);
    remark_if(recording.notes().has(Note::Kind::early_stores),
              "limit: not all stores before the program's first flush were traced, so no image has "
              "a part of the untraced stores to one cache line");
    remark_if(recording.notes().has(Note::Kind::unordered) && blames_untraced_store,
              "limit: until the program's first own flush, the stores before a call of libpmem "
              "have no order; if it relies on their order within a cache line, let it flush any "
              "line of the file at its start");
    if (const auto untested = untested_mapped_files(recording.notes()))
        report.remarks.push_back(*untested);
    if (!report.clean() || !report.workload_end.empty()) return;
    remark_if(recording.notes().has(Note::Kind::late_mapping),
              "limit: the file was mapped by a system call that bypasses the C library, so "
              "non-temporal stores before the first call of libpmem or msync were not traced");
    remark_if(
        std::ranges::count(observed, Observation::Kind::hidden_reply, &Observation::kind) != 0,
        kHiddenReplyRemark);
    const bool has_printed =
        !recording.output().empty() || !request.notes().read(kOutputNote).value_or("").empty();
    remark_if(!has_printed,
              "the workload printed nothing, so no image was checked against an acknowledgement");
    remark_if(has_printed && recording.is_output_late(),
              "all output of the workload came after its last crash point: is its output buffered? "
              "(fflush; python3 -u)");
}

void remove_violations(const RunRequest& request) {
    explain::remove_violations(request.image_folder(), ".image");
    explain::remove_violations(request.page_folder(), ".html");
}

// For a recording that lacks flushes or stores, or that the tracing has changed.
Report report_without_verdict(const std::string& reason) {
    Report report;
    Violation& misuse = report.violations.emplace_back();
    misuse.kind = ViolationKind::misuse;
    misuse.what =
        reason + "; if the program flushes only through libpmem or msync, use --calls-only";
    return report;
}

}  // namespace

Result<Report> test_file(const RunRequest& request) {
    const std::string left = request.notes().read(kLeftNote).value_or("");
    if (const auto begun = begin_run(request); !begun) return fail(begun.error());
    FileBefore::forget(request.before_folder());
    remove_violations(request);
    const auto commands = commands_of(request);
    if (!commands) return fail(commands.error());
    const FileBefore before(request.file);
    const SideFiles side_files(request.file);
    const auto ending = record_workload(request, **commands, before);
    const MappedRecording recording(request.notes(), rules_for(request));
    if (const auto usable = check_recorded(request, ending, recording); !usable)
        return fail(usable.error());
    const auto other_files = side_files.remark(recording.notes().last(Note::Kind::path));
    const auto no_verdict = reason_for_no_verdict(recording.notes());
    bool blames_untraced_store = false;
    auto report = no_verdict ? report_without_verdict(*no_verdict)
                             : search(request, **commands, recording, blames_untraced_store);
    if (!report) return report;
    if (const std::string unseen = recording.notes().last(Note::Kind::unseen);
        !unseen.empty() && !no_verdict) {
        if (report->clean())
            report->remarks.push_back({unseen, "", 1});
        else
            report = report_without_verdict(unseen);
        blames_untraced_store = false;
        remove_violations(request);
    }
    recording.remove();  // The copy of the file may need its space.
    report->workload_end = *ending;
    if (!recording.has_ended())
        report->workload_end =
            (ending->empty() ? "the process that maps the file died or called _exit" : *ending) +
            "; its stores since the last crash point were not tested";
    if (os::Interruption::has_come()) report->workload_end = os::Interruption::text();
    if (report->workload_end.empty()) add_unnoticed_faults(recording, *report);
    if (other_files) report->remarks.push_back(*other_files);
    add_remarks(request, recording, left, blames_untraced_store, *report);
    if (report->clean() && recording.notes().has(Note::Kind::second))
        return fail(Errc::invalid_argument, "two programs of the workload map '" + request.file +
                                                "', and only one was traced; test each in a "
                                                "separate run");
    const auto has_image = [](const Violation& one) { return !one.replay.empty(); };
    if (std::ranges::any_of(report->violations, has_image))
        if (const auto kept = before.keep_in(request.before_folder()); !kept)
            request.say(kept.error().message + "; before a replay, restore '" + request.file +
                        "' to its state before this run");
    return report;
}

// The file first becomes what it was before the run that found the violation, if that is known.
Result<void> replay_file(const RunRequest& request) {
    std::string line = request.replay;
    if (const size_t mark = line.find(kCurrentRulesMark); mark != line.npos)
        line.erase(mark, kCurrentRulesMark.size());
    if (const auto tokens = tokens_of(line); !tokens) return fail(tokens.error());
    if (auto begun = begin_run(request); !begun) return begun;
    const auto kept = FileBefore::kept_in(request.before_folder(), request.file);
    if (!kept) return fail(kept.error());
    if (auto back = *kept ? (*kept)->put_back() : Result<void>(); !back) return back;
    const auto commands = commands_of(request);
    if (!commands) return fail(commands.error());
    const auto ending = record_workload(request, **commands, FileBefore(request.file));
    const MappedRecording recording(request.notes(), rules_for(request));
    if (auto usable = check_recorded(request, ending, recording); !usable) return usable;
    CommandTest test(request, **commands, recording);
    const auto subject = test.start();
    if (!subject) return fail(subject.error());
    const auto image = replay_mapped(*subject, line);
    if (os::Interruption::has_come()) return fail(Errc::io, os::Interruption::text());
    if (test.depends_on_rules() && rules_for(request) == Rules::first)
        request.say("the token does not end in '" + std::string(kCurrentRulesMark.substr(1)) +
                    "', so it is replayed by the rules of release 0.5.0; run the test again to see "
                    "whether this release finds its violation too");
    if (!image) return fail(image.error());
    return explain::write_file(request.replayed_file, image->view());
}

}  // namespace cinnabar::crash::command
