// Tests one recording: searches it, tries fixes, and writes the files of its violations. A run
// examines the recording of its workload, and then those of recoveries and of further runs of
// the workload.
#pragma once

#include <functional>
#include <optional>
#include <vector>

#include "crashkit/directory/search/execution.hpp"

namespace cinnabar::crash::directory {

// Number 1 is the workload's recording. The next ones are those of recoveries and of further
// runs in which a violation was found.
std::string recording_path(const std::string& image_folder, size_t number);

// A second recording gets little time, and at least so many of its likely images.
inline constexpr uint64_t kSecondImagesMin = 16;

struct Examination {
    const Recording& recording;
    Subject& subject;
    Options options = {};
    Scope scope = {};
    uint32_t jobs = 1;
    std::optional<bool> may_refuse = {};  // as for Recoveries
    std::string stage = {};               // It begins the progress.
    // It adds the circumstances of a second recording to its violations.
    std::function<void(Violation&)> annotate = {};
    bool is_saved_with_violations = false;  // The first recording is saved before its search.
};

struct Examined {
    Report report;  // Its violations are in the context.
    bool is_interrupted = false;
    std::chrono::milliseconds time_max{0};  // that the search was given
    std::vector<RepairedImage> repaired = {};
    uint64_t repaired_count = 0;  // The list has only some of them.
    RestartImages restart_images = {};
    bool has_completed_rounds = true;
    uint64_t refusals = 0;
    bool has_opened_an_image = false;
};

// For the sentence on the rounds: "; failing calls: 20 of 24, 3 of them with unfinished rounds".
std::string text_of_stage(const char* name, uint64_t searched, uint64_t all, uint64_t unfinished);

// Adds what it finds to the context. Throws Error.
Examined examine(Context& context, const Examination& examination);
// Adds a violation that no search has found to the context, as accepted or as new.
void add_finding(Context& context, const Examination& examination, Explanation found);

}  // namespace cinnabar::crash::directory
