// One traced run of the workload in the tested directory.
#pragma once

#include <chrono>
#include <vector>

#include "crashkit/directory/context.hpp"
#include "crashkit/directory/record/recorder.hpp"
#include "crashkit/directory/subject.hpp"

namespace cinnabar::crash::directory {

struct Restart {
    size_t call = 0;  // It marks the restart in the recording.
    Ending ending = {};
    std::string last_words = {};    // the end of its standard error
    std::string error = {};         // as error_lines_in() gives it
    bool has_stray_signal = false;  // It may also be of the run before the restart.
};

struct WorkloadRun {
    Recording recording;
    Ending ending = {};
    std::vector<FallibleCall> fallible_calls = {};
    std::chrono::milliseconds time{0};
    // The rest is for the runs after the first.
    bool has_injected = false;
    bool has_stray_signal = false;  // See Observer::note_stray_signal.
    std::string last_words = {};    // the end of its standard error
    std::optional<Restart> restart = {};
};

// It is empty if the workload has ended well.
std::string text_of_ending(const Ending& ending, std::chrono::milliseconds time_max);

// The last three lines of a program's errors that are no part of a backtrace.
std::string error_lines_in(const std::string& errors);

// A restart that exceeds its time is a violation, which a busy machine must not cause. So it gets
// more than the run before it, whose limit is `time_max`.
std::chrono::milliseconds time_for_restart(const Context& context,
                                           std::chrono::milliseconds time_max);

// The tested directory as it is now, without any calls. Throws Error if it could not be put back.
Recording record_directory(const Context& context);

// A recording that the caller has stopped is incomplete. Both functions throw NotModelled and
// Error.
WorkloadRun record_workload(Context& context, Subject& subject, std::chrono::milliseconds time_max,
                            const Injection& injection = {});
// Records only a restart, which follows a power failure. The directory holds the crash image, which
// is durable, and the recording's output begins with what was printed before the crash.
WorkloadRun record_restart(Context& context, Subject& subject, std::chrono::milliseconds time_max,
                           std::string_view printed);

}  // namespace cinnabar::crash::directory
