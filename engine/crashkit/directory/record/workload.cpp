#include "crashkit/directory/record/workload.hpp"

#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <cstring>
#include <sstream>

#include "crashkit/directory/model/call_text.hpp"
#include "crashkit/explain/violation.hpp"
#include "crashkit/search/tracing_remarks.hpp"
#include "crashkit/trace/failures.hpp"
#include "crashkit/trace/paths.hpp"

namespace cinnabar::crash::directory {

std::string text_of_ending(const Ending& ending, std::chrono::milliseconds time_max) {
    switch (ending.kind) {
        case Ending::Kind::exited:
            return ending.number == 0
                       ? ""
                       : "the workload exited with code " + std::to_string(ending.number);
        case Ending::Kind::signalled:
            return std::string("the workload died: ") + ::strsignal(ending.number);
        case Ending::Kind::timed_out:
            return "the workload and its child processes did not finish within " +
                   std::to_string(time_max.count()) + " ms (still running: " + ending.running + ")";
        case Ending::Kind::killed: return "";
        case Ending::Kind::stopped: break;
    }
    return "the workload was interrupted";
}

std::chrono::milliseconds time_for_restart(const Context& context,
                                           std::chrono::milliseconds time_max) {
    constexpr int kFactor = 6;
    const std::chrono::milliseconds most = context.options.workload_time_max;
    return time_max > most / kFactor ? most : kFactor * time_max;
}

// The last line is often the same for all errors, such as the version of Node.js, Rust's hint on
// backtraces, or a shell's "Aborted". Frames are indented. In Go, only their second line is.
std::string error_lines_in(const std::string& errors) {
    constexpr size_t kLinesMax = 3;
    std::vector<std::string> lines;
    std::istringstream all(errors);
    for (std::string line; std::getline(all, line);) {
        if (line.starts_with("\t/") && !lines.empty()) lines.pop_back();
        if (line.find_first_not_of(" \t") == 0) lines.push_back(line);
    }
    std::string text;
    for (size_t at = lines.size() - std::min(lines.size(), kLinesMax); at < lines.size(); ++at)
        text += (text.empty() ? "" : "\n") + lines[at];
    return text;
}

namespace {

// It is long enough for a message and its backtrace.
std::string end_of_errors(int file) {
    constexpr off_t kBytesMax = 32 << 10;
    const off_t end = ::lseek(file, 0, SEEK_END);
    std::string text(static_cast<size_t>(std::clamp<off_t>(end, 0, kBytesMax)), ' ');
    if (::pread(file, text.data(), text.size(), end - std::ssize(text)) < 0) return "";
    text.erase(text.find_last_not_of(" \n") + 1);
    return text;
}

std::string last_words_in(const std::string& errors) {
    constexpr size_t kBytesMax = 600;
    return errors.substr(errors.size() - std::min(errors.size(), kBytesMax));
}

void find_operations(const Subject& subject, Recording& recording) {
    for (size_t call = 0; call < recording.calls.size(); ++call)
        if (recording.calls[call].action == Call::Action::print &&
            subject.meaning_of(line_printed_by(recording, call)).kind == sim::Trace::Kind::begin)
            recording.operations.push_back(time_of(call));
}

void require_restorable(const CallRecorder& recorder, const std::string& root) {
    if (!recorder.can_be_restored())
        throw_error(Errc::invalid_argument,
                    "failing calls and restarts need to restore " + in_quotes(root) +
                        " before each run, but it holds a mount point, a hard link to the "
                        "outside, or a file of another user or group; test a copy of it");
}

Recording empty_recording(const Context& context) {
    Recording recording(context.options.sector_bytes);
    recording.root = context.places.directory;
    return recording;
}

enum class Start : uint8_t { first, in_same_boot, after_power_failure };

// Makes one recording, of a run of the workload, of a restart, or of both.
class WorkloadTracer {
  public:
    WorkloadTracer(Context& context, Subject& subject, std::chrono::milliseconds time_max,
                   const Injection& injection)
        : context_(context),
          subject_(subject),
          time_max_(time_max),
          hides_errors_(injection.fault != Fault::none || injection.restarts),
          run_{empty_recording(context)},
          recorder_(run_.recording, context.options, injection) {
        if (reruns_workload(context.options)) require_restorable(recorder_, run_.recording.root);
        context.progress = [this] {
            return "recording: " + explain::count_text(run_.recording.calls.size(), "call");
        };
    }

    void run() {
        const auto begin = std::chrono::steady_clock::now();
        std::string errors;
        run_.ending = trace(Start::first, errors);
        run_.last_words = last_words_in(errors);
        run_.time = std::chrono::duration_cast<std::chrono::milliseconds>(
            std::chrono::steady_clock::now() - begin);
        run_.has_stray_signal = recorder_.has_stray_signal();
        run_.has_injected = recorder_.faults().has_injected();
        Recording& recording = run_.recording;
        recording.workload_end = text_of_ending(run_.ending, time_max_);
        for (const Death& death : run_.ending.deaths)
            if (recording.workload_end.empty() && death.is_fault())
                recording.unnoticed_faults.push_back(death.text());
    }

    // `printed` is the output of an earlier run that is not in this recording.
    void restart(Start start, std::string_view printed = "") {
        if (run_.ending.kind == Ending::Kind::stopped) return;
        run_.recording.output += printed;
        recorder_.note_restart();
        Restart restart{run_.recording.calls.size() - 1};
        std::string errors;
        restart.ending = trace(start, errors);
        restart.has_stray_signal = recorder_.has_stray_signal();
        if (restart.has_stray_signal && !text_of_ending(restart.ending, time_max_).empty())
            context_.remark(kInterruptedWaitRemark);
        restart.last_words = last_words_in(errors);
        restart.error = error_lines_in(errors);
        if (restart.ending.kind == Ending::Kind::stopped) run_.ending = restart.ending;
        run_.restart = std::move(restart);
    }

    WorkloadRun finish() {
        context_.progress = [] { return "checking the recording"; };
        if (run_.ending.kind == Ending::Kind::stopped) return std::move(run_);
        try {
            recorder_.finish();
        } catch (const NotModelled&) {
            context_.remark_on_limits_of(run_.recording);  // One of them may be the reason.
            throw;
        }
        find_operations(subject_, run_.recording);
        run_.fallible_calls = recorder_.faults().calls();
        if (recorder_.has_assumed_stores())
            context_.remark(
                "a file was mapped for writing after a failed sync, and is assumed to be written "
                "again there; to see which pages are, test on a disk with Linux 6.5 or later");
        return std::move(run_);
    }

  private:
    Ending trace(Start start, std::string& standard_error) {
        const bool is_restart = start != Start::first;
        const os::Descriptor errors(::memfd_create("cinnabar-errors", MFD_CLOEXEC));
        if (::fcntl(errors.get(), F_SETFL, O_APPEND) != 0)
            throw_system_error("cannot create a file");
        const auto work = [&](int output) {
            if (hides_errors_) ::dup2(errors.get(), STDERR_FILENO);
            if (is_restart) ::setenv("CINNABAR_RESTARTED", "1", 1);
            return subject_.work(run_.recording.output, output);
        };
        if (context_.input_at >= 0) ::lseek(STDIN_FILENO, context_.input_at, SEEK_SET);
        const auto time_max = is_restart ? time_for_restart(context_, time_max_) : time_max_;
        Ending ending =
            context_.tracer.run({.body = work,
                                 .watched = run_.recording.root,
                                 .filter = Filter(Traced::workload),
                                 .time_max = time_max,
                                 .waits_for_descendants = true,
                                 .goes_on = context_.goes_on,
                                 .follows_power_failure = start == Start::after_power_failure},
                                recorder_);
        standard_error = end_of_errors(errors.get());
        return ending;
    }

    Context& context_;
    Subject& subject_;
    const std::chrono::milliseconds time_max_;
    const bool hides_errors_;
    WorkloadRun run_;
    CallRecorder recorder_;
};

}  // namespace

Recording record_directory(const Context& context) {
    Recording recording = empty_recording(context);
    require_restorable(CallRecorder(recording, context.options), recording.root);
    return recording;
}

WorkloadRun record_workload(Context& context, Subject& subject, std::chrono::milliseconds time_max,
                            const Injection& injection) {
    WorkloadTracer tracer(context, subject, time_max, injection);
    tracer.run();
    if (injection.restarts) tracer.restart(Start::in_same_boot);
    return tracer.finish();
}

WorkloadRun record_restart(Context& context, Subject& subject, std::chrono::milliseconds time_max,
                           std::string_view printed) {
    WorkloadTracer tracer(context, subject, time_max, {.restarts = true});
    tracer.restart(Start::after_power_failure, printed);
    return tracer.finish();
}

}  // namespace cinnabar::crash::directory
