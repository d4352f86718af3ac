#include "crashkit/command/mapped/run_workload.hpp"

#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <cstring>
#include <filesystem>

#include "crashkit/command/mapped/observation.hpp"
#include "crashkit/command/mapped/workload_watcher.hpp"
#include "crashkit/mapped/record/recording_file.hpp"
#include "crashkit/search/suspensions.hpp"
#include "os/file.hpp"
#include "os/interruption.hpp"
#include "os/leftover_processes.hpp"

namespace cinnabar::crash::command {

namespace {

// LD_PRELOAD cannot hold a space or a colon. Such a path leads through this process's descriptor of
// the folder instead, where the library also finds those that are installed with it.
Result<std::string> preloadable(const std::filesystem::path& library) {
    if (!os::status_of(library))
        return fail(Errc::not_found, "the preload library is not installed: " + library.string());
    if (library.native().find_first_of(" :") == std::string::npos) return library.string();
    static const auto folder = os::File::open(library.parent_path(), O_PATH | O_DIRECTORY);
    if (!folder) return fail(folder.error());
    return "/proc/" + std::to_string(::getpid()) + "/fd/" + std::to_string(folder->descriptor()) +
           "/" + library.filename().string();
}

void become_recorded(const RunRequest& request, const Recorded& program,
                     const std::string& preload) {
    ::setenv(kFileVariable, program.file.c_str(), 1);
    ::setenv(kNotesVariable, program.notes.prefix.c_str(), 1);
    ::setenv(kSectorVariable, std::to_string(request.options.sector_bytes).c_str(), 1);
    if (rules_for(request) == Rules::first) ::setenv(kFirstRulesVariable, "1", 1);
    if (request.traces_calls_only)
        ::setenv(kCallsOnlyVariable, "1", 1);
    else if (kCanTraceInstructions)  // libpmem2 then flushes by instructions instead of msync.
        ::setenv("PMEM2_FORCE_GRANULARITY", "CACHE_LINE", 0);
    const char* others = std::getenv("LD_PRELOAD");
    ::setenv("LD_PRELOAD", (preload + (others == nullptr ? "" : ":" + std::string(others))).c_str(),
             1);
    ::prctl(PR_SET_PDEATHSIG, SIGKILL);  // where this command is killed, and can end nothing
    // A recovery command may signal its whole process group.
    if (!program.waits_for_descendants) ::setpgid(0, 0);
    program.become();
}

std::string wrong_end(int status) {
    if (WIFSIGNALED(status))
        return std::string("the workload died: ") + ::strsignal(WTERMSIG(status));
    if (WEXITSTATUS(status) == 0) return {};
    return "the workload exited with code " + std::to_string(WEXITSTATUS(status));
}

// It is silent while a recording is short. If that does not grow, it names a possible reason.
class RecordingProgress {
  public:
    RecordingProgress(const RunRequest& request, const Notes& notes)
        : request_(request), notes_(notes) {}

    void update() {
        using std::chrono::seconds;
        const auto time = std::chrono::floor<seconds>(std::chrono::steady_clock::now() - begin_);
        if (time == std::exchange(time_, time)) return;
        const uint64_t events =
            RecordingHeader::of(os::File::open_quietly(notes_.path_of(kRecordingNote))).events;
        if (events == events_ && NoteList(notes_).has(Note::Kind::transactions) &&
            !std::exchange(has_warned_, true))
            request_.say(kTransactionsRemark);
        if (events != std::exchange(events_, events))
            show_("recording: " + std::to_string(events) + " stores, flushes and fences, " +
                  std::to_string(time.count()) + " s");
    }

  private:
    const RunRequest& request_;
    const Notes& notes_;
    const std::chrono::steady_clock::time_point begin_ = std::chrono::steady_clock::now();
    std::chrono::seconds time_{0};
    uint64_t events_ = 0;
    bool has_warned_ = false;
    const Progress show_ = request_.new_progress();
};

std::string wait_for(const RunRequest& request, pid_t first, const os::LeftoverProcesses& processes,
                     const Recorded& program) {
    using Clock = std::chrono::steady_clock;
    constexpr std::chrono::seconds kSilence(5);
    Suspensions suspensions;
    const auto end = suspensions.now() + program.time_max;
    std::optional<Clock::time_point> told_at;
    // A recovery still runs after a signal that has ended the workload.
    const int earlier_signals =
        program.waits_for_descendants ? 0 : os::Interruption::signals_so_far();
    std::optional<RecordingProgress> progress;
    if (program.waits_for_descendants) progress.emplace(request, program.notes);
    for (std::optional<int> status;; ::usleep(status ? 10'000 : 1000)) {
        if (progress) progress->update();
        if (int now = 0; !status && ::waitpid(first, &now, WNOHANG) == first) status = now;
        // A tracer stays until all processes have ended.
        const auto noted = program.notes.read(kStatusNote);
        const bool has_first_ended = status || noted;
        if (status && processes.running().empty()) {
            if (noted && !noted->empty()) status = W_EXITCODE(0, std::atoi(noted->c_str()));
            if (WIFSIGNALED(*status) && WTERMSIG(*status) == SIGSEGV)
                program.notes.add({Note::Kind::segmentation_fault});
            return wrong_end(*status);
        }
        if (os::Interruption::signals_so_far() > earlier_signals)
            return os::Interruption::text() + processes.kill();
        if (status && !program.waits_for_descendants) return processes.kill();
        if (has_first_ended && !told_at) told_at = Clock::now() + kSilence;
        if (told_at && Clock::now() >= *told_at) {
            told_at = Clock::time_point::max();
            request.say("the workload's main process has exited; waiting for its child processes");
        }
        if (suspensions.now() >= end)
            return (has_first_ended ? "the workload's child processes" : "the workload") +
                   std::string(" did not finish within ") +
                   std::to_string(program.time_max.count() / 1000) + " s (--workload-seconds)" +
                   processes.kill();
    }
}

}  // namespace

Result<std::string> record(const RunRequest& request, const Recorded& program) {
    const auto preload = preloadable(request.preload);
    if (!preload) return preload;
    Recorded preloaded = program, traced = program;
    preloaded.become = [&] { become_recorded(request, program, *preload); };
    traced.become = [&] { watch_workload(preloaded.become, program.file, program.notes); };
    return run_to_end(request, program.is_traced ? traced : preloaded);
}

Result<std::string> run_to_end(const RunRequest& request, const Recorded& program) {
    std::signal(SIGCHLD, SIG_DFL);  // Children are reaped unseen if it is ignored.
    const os::LeftoverProcesses processes;
    const pid_t child = ::fork();
    if (child == 0) program.become();
    if (child < 0)
        return fail(Errc::io, std::string("cannot start a process: ") + std::strerror(errno));
    return wait_for(request, child, processes, program);
}

}  // namespace cinnabar::crash::command
