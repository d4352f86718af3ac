// Tests one recording: searches it, tries fixes, and writes the files of its violations. A run
// examines the recording of its workload, and then those of recoveries and of runs with a failing
// call.
#pragma once

#include <functional>
#include <optional>
#include <vector>

#include "crashkit/directory/search.hpp"

namespace cinnabar::crash::directory {

inline constexpr const char* kRecordingFile = "cinnabar-recording";
// The recording of a recovery, or of a run with a failing call, in which a violation was found.
inline constexpr const char* kSecondRecordingFile = "cinnabar-recording.2";

struct Examination {
    const Recording& recording;
    Subject& subject;
    Options options = {};
    Scope scope = {};
    uint32_t jobs = 1;
    std::optional<bool> may_refuse = {};  // as for Recoveries
    std::string stage = {};               // It begins the progress.
    // Set for a second recording, which is saved with its violations. It adds their circumstances.
    std::function<void(Violation&)> annotate = {};
};

struct Examined {
    Report report;
    std::chrono::milliseconds time_max{0};  // that the search was given
    std::vector<RepairedImage> repaired = {};
    uint64_t refusals = 0;
    bool has_opened_an_image = false;
};

// If the caller ends the run, the report has `stopped` set. Throws Failed.
Examined examine(Context& context, const Examination& examination);

}  // namespace cinnabar::crash::directory
