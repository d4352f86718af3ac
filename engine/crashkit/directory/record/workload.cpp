#include "crashkit/directory/record/workload.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <cstring>

#include "crashkit/directory/failures.hpp"
#include "crashkit/directory/model/call_text.hpp"
#include "crashkit/directory/paths.hpp"
#include "crashkit/explain/violation.hpp"

namespace cinnabar::crash::directory {

namespace {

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
        case Ending::Kind::stopped: break;
    }
    return "the workload was interrupted";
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
        throw Failed(Errc::invalid_argument,
                     "failing calls need to restore " + in_quotes(recording.root) +
                         " before each run, but it holds a mount point, a hard link to the "
                         "outside, or a file of another user or group; test a copy of it");
    const auto work = [&](int output) {
        if (injection.fault != Fault::none)
            ::dup2(::open("/dev/null", O_WRONLY | O_CLOEXEC), STDERR_FILENO);
        return subject.work(output);
    };
    const auto begin = std::chrono::steady_clock::now();
    run.ending = context.tracer.run({.body = work,
                                     .watched = recording.root,
                                     .filter = Filter(Traced::workload),
                                     .time_max = time_max,
                                     .waits_for_descendants = true,
                                     .goes_on = context.goes_on},
                                    recorder);
    run.time = std::chrono::duration_cast<std::chrono::milliseconds>(
        std::chrono::steady_clock::now() - begin);
    recording.workload_end = text_of_ending(run.ending, time_max);
    if (run.ending.kind == Ending::Kind::stopped) return run;
    recorder.finish();
    find_operations(subject, recording);
    run.fallible_calls = recorder.fallible_calls();
    return run;
}

}  // namespace cinnabar::crash::directory
