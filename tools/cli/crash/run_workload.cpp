#include "run_workload.hpp"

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

#include "crashkit/crash/suspensions.hpp"
#include "harness/progress.hpp"
#include "interruption.hpp"
#include "leftover_processes.hpp"
#include "observation.hpp"
#include "os/file.hpp"
#include "output.hpp"
#include "preload/recording_file.hpp"
#include "workload_watcher.hpp"

namespace cinnabar::tool {

namespace {

// The library is installed beside the others, or is in the build's own folder.
Result<std::string> find_preload() {
    std::error_code ignored;
    const auto program = std::filesystem::read_symlink("/proc/self/exe", ignored).parent_path();
    for (const char* place : {PRELOAD_INSTALLED, PRELOAD_BUILT}) {
        const auto path = (program / place).lexically_normal();
        if (std::filesystem::exists(path, ignored)) return path.string();
    }
    return fail(Errc::not_found,
                "the preload library is not installed: " + (program / PRELOAD_INSTALLED).string());
}

// LD_PRELOAD cannot hold a space or a colon. Such a path leads through this process's descriptor of
// the folder instead, where the library also finds those that are installed with it.
Result<std::string> preloadable(const std::filesystem::path& library) {
    if (library.native().find_first_of(" :") == std::string::npos) return library.string();
    static const auto folder = os::File::open(library.parent_path(), O_PATH | O_DIRECTORY);
    if (!folder) return fail(folder.error());
    return "/proc/" + std::to_string(::getpid()) + "/fd/" + std::to_string(folder->descriptor()) +
           "/" + library.filename().string();
}

void become_recorded(const Recorded& program, const std::string& preload) {
    ::setenv(kFileVariable, program.file.c_str(), 1);
    ::setenv(kNotesVariable, program.notes.prefix.c_str(), 1);
    ::setenv(kSectorVariable, std::to_string(program.sector_bytes).c_str(), 1);
    if (program.traces_calls_only)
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
    explicit RecordingProgress(const Notes& notes) : notes_(notes) {}

    void update() {
        using std::chrono::seconds;
        const auto time = std::chrono::floor<seconds>(std::chrono::steady_clock::now() - begin_);
        if (time == std::exchange(time_, time)) return;
        const uint64_t events =
            RecordingHeader::of(os::File::open_quietly(notes_.path_of(kRecordingNote))).events;
        if (events == events_ && notes_.read(kTransactionsNote) &&
            !std::exchange(has_warned_, true))
            say(kTransactionsRemark);
        if (events != std::exchange(events_, events))
            line_.by_now("recording: " + std::to_string(events) + " stores, flushes and fences, " +
                         std::to_string(time.count()) + " s");
    }

  private:
    const Notes& notes_;
    const std::chrono::steady_clock::time_point begin_ = std::chrono::steady_clock::now();
    std::chrono::seconds time_{0};
    uint64_t events_ = 0;
    bool has_warned_ = false;
    bench::TerminalProgress line_;
};

std::string wait_for(pid_t first, const LeftoverProcesses& processes, const Recorded& program) {
    using Clock = std::chrono::steady_clock;
    constexpr std::chrono::seconds kSilence(5);
    crash::Suspensions suspensions;
    const auto end = suspensions.now() + program.time_max;
    std::optional<Clock::time_point> told_at;
    // A recovery still runs after a signal that has ended the workload.
    const int earlier_signals = program.waits_for_descendants ? 0 : Interruption::signals_so_far();
    std::optional<RecordingProgress> progress;
    if (program.waits_for_descendants) progress.emplace(program.notes);
    for (std::optional<int> status;; ::usleep(status ? 10'000 : 1000)) {
        if (progress) progress->update();
        if (int now = 0; !status && ::waitpid(first, &now, WNOHANG) == first) status = now;
        // A tracer stays until all processes have ended.
        const auto noted = program.notes.read(kStatusNote);
        const bool has_first_ended = status || noted;
        if (status && processes.running().empty()) {
            if (noted && !noted->empty()) status = W_EXITCODE(0, std::atoi(noted->c_str()));
            if (WIFSIGNALED(*status) && WTERMSIG(*status) == SIGSEGV)
                program.notes.write(kSegmentationFaultNote);
            return wrong_end(*status);
        }
        if (Interruption::signals_so_far() > earlier_signals)
            return Interruption::text() + processes.kill();
        if (status && !program.waits_for_descendants) return processes.kill();
        if (has_first_ended && !told_at) told_at = Clock::now() + kSilence;
        if (told_at && Clock::now() >= *told_at) {
            told_at = Clock::time_point::max();
            say("the workload's main process has exited; waiting for its child processes");
        }
        if (suspensions.now() >= end)
            return (has_first_ended ? "the workload's child processes" : "the workload") +
                   std::string(" did not finish within ") +
                   std::to_string(program.time_max.count() / 1000) + " s (--workload-seconds)" +
                   processes.kill();
    }
}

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

void execute(const std::vector<std::string>& command) {
    std::vector<char*> words;
    for (const std::string& word : command) words.push_back(const_cast<char*>(word.c_str()));
    words.push_back(nullptr);
    ::execvp(words[0], words.data());
    const bool is_a_line = command.size() == 1 && command[0].find(' ') != std::string::npos;
    const std::string sentence =
        "cinnabar: '" + command[0] + "' cannot be run: " + std::strerror(errno) +
        (is_a_line ? "; pass the program and its arguments separately: -- PROGRAM ARG ..." : "") +
        "\n";
    if (::write(STDERR_FILENO, sentence.data(), sentence.size()) < 0) ::_exit(126);
    ::_exit(127);
}

std::string RunRequest::command_of(const std::string& line, size_t violation) const {
    const bool of_file = directory.empty();
    const std::string image =
        "violation-" + std::to_string(violation + 1) + (of_file ? ".image" : ".replayed");
    std::string text = "cinnabar crash run " +
                       (of_file ? "--file " + shell_word(file) : "--dir " + shell_word(directory)) +
                       " --image-dir " + shell_word(image_folder()) + " --recover-cmd " +
                       shell_word(recover_command) + " --replay " + shell_word(line) + " --image " +
                       shell_word(image);
    if (of_file && options.sector_bytes != RunRequest().options.sector_bytes)
        text += " --sector-bytes " + std::to_string(options.sector_bytes);
    if (of_file && !options.replies_acknowledge) text += " --printed-only";
    if (traces_calls_only) text += " --calls-only";
    text += workload.empty() ? "" : " --";
    for (const std::string& word : workload) text += " " + shell_word(word);
    return text;
}

Result<std::string> record(const Recorded& program) {
    const auto preload = find_preload().and_then(preloadable);
    if (!preload) return preload;
    Recorded preloaded = program, traced = program;
    preloaded.become = [&] { become_recorded(program, *preload); };
    traced.become = [&] { watch_workload(preloaded.become, program.file, program.notes); };
    return run_to_end(program.is_traced ? traced : preloaded);
}

Result<std::string> run_to_end(const Recorded& program) {
    std::signal(SIGCHLD, SIG_DFL);  // Children are reaped unseen if it is ignored.
    const LeftoverProcesses processes;
    const pid_t child = ::fork();
    if (child == 0) program.become();
    if (child < 0)
        return fail(Errc::io, std::string("cannot start a process: ") + std::strerror(errno));
    return wait_for(child, processes, program);
}

}  // namespace cinnabar::tool
