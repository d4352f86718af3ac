// One traced run of the workload in the tested directory.
#pragma once

#include <chrono>
#include <vector>

#include "crashkit/directory/context.hpp"
#include "crashkit/directory/record/recorder.hpp"
#include "crashkit/directory/subject.hpp"

namespace cinnabar::crash::directory {

struct WorkloadRun {
    Recording recording;
    Ending ending = {};
    std::vector<FallibleCall> fallible_calls = {};
    std::chrono::milliseconds time{0};
    // These are for a run with an injection.
    bool has_injected = false;
    std::optional<Ending> restart = {};
    std::string last_words = {};  // the end of its standard error, in quotes
};

// It is empty if the workload has ended well.
std::string text_of_ending(const Ending& ending, std::chrono::milliseconds time_max);

// A recording that the caller has stopped is incomplete. Throws NotModelled and Error.
WorkloadRun record_workload(Context& context, Subject& subject, std::chrono::milliseconds time_max,
                            const Injection& injection = {});

}  // namespace cinnabar::crash::directory
