#include "crashkit/directory/record/workload.hpp"

#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <cstring>

#include "crashkit/directory/failures.hpp"
#include "crashkit/directory/model/call_text.hpp"
#include "crashkit/directory/paths.hpp"
#include "crashkit/explain/violation.hpp"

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

namespace {

std::string last_words_in(int file) {
    constexpr off_t kBytesMax = 600;
    const off_t end = ::lseek(file, 0, SEEK_END);
    std::string text(static_cast<size_t>(std::clamp<off_t>(end, 0, kBytesMax)), ' ');
    if (::pread(file, text.data(), text.size(), end - std::ssize(text)) < 0) return "";
    std::ranges::replace(text, '\n', ' ');
    text.erase(text.find_last_not_of(' ') + 1);
    return text.empty() ? "" : in_quotes(text);
}

void find_operations(const Subject& subject, Recording& recording) {
    for (size_t call = 0; call < recording.calls.size(); ++call)
        if (recording.calls[call].action == Call::Action::print &&
            subject.meaning_of(line_printed_by(recording, call)).kind == sim::Trace::Kind::begin)
            recording.operations.push_back(time_of(call));
}

}  // namespace

WorkloadRun record_workload(Context& context, Subject& subject, std::chrono::milliseconds time_max,
                            const Injection& injection) {
    WorkloadRun run{Recording(context.options.sector_bytes)};
    Recording& recording = run.recording;
    recording.root = context.places.directory;
    context.progress = [&] {
        return "recording: " + explain::count_text(recording.calls.size(), "call");
    };
    CallRecorder recorder(recording, context.options, injection);
    if (context.options.failing_calls.any() && !recorder.can_be_restored())
        throw_error(Errc::invalid_argument,
                    "failing calls need to restore " + in_quotes(recording.root) +
                        " before each run, but it holds a mount point, a hard link to the "
                        "outside, or a file of another user or group; test a copy of it");
    const os::Descriptor errors(::memfd_create("cinnabar-errors", MFD_CLOEXEC));
    if (::fcntl(errors.get(), F_SETFL, O_APPEND) != 0) throw_system_error("cannot create a file");
    const auto trace = [&](bool is_restart) {
        const auto work = [&](int output) {
            if (injection.fault != Fault::none || injection.restarts)
                ::dup2(errors.get(), STDERR_FILENO);
            if (is_restart) ::setenv("CINNABAR_RESTARTED", "1", 1);
            return subject.work(recording.output, output);
        };
        if (context.input_at >= 0) ::lseek(STDIN_FILENO, context.input_at, SEEK_SET);
        return context.tracer.run({.body = work,
                                   .watched = recording.root,
                                   .filter = Filter(Traced::workload),
                                   .time_max = time_max,
                                   .waits_for_descendants = true,
                                   .goes_on = context.goes_on},
                                  recorder);
    };
    const auto begin = std::chrono::steady_clock::now();
    run.ending = trace(false);
    run.time = std::chrono::duration_cast<std::chrono::milliseconds>(
        std::chrono::steady_clock::now() - begin);
    recording.workload_end = text_of_ending(run.ending, time_max);
    run.has_injected = recorder.faults().has_injected();
    if (injection.restarts && run.ending.kind != Ending::Kind::stopped) {
        recorder.note_restart();
        run.restart = trace(true);
        if (run.restart->kind == Ending::Kind::stopped) run.ending = *run.restart;
    }
    if (run.ending.kind == Ending::Kind::stopped) return run;
    run.last_words = last_words_in(errors.get());
    recorder.finish();
    find_operations(subject, recording);
    run.fallible_calls = recorder.faults().calls();
    if (recorder.has_assumed_stores())
        context.remark(
            "a file was mapped for writing after a failed sync, and is assumed to be written again "
            "there; to see which pages are, test on a disk with Linux 6.5 or later");
    return run;
}

}  // namespace cinnabar::crash::directory
