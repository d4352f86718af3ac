// The test of a region or a mapped file. The library runs the workload for each walk of a search,
// and judges images while it runs. The command line plays a recording instead.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "cinnabar/crash.hpp"
#include "crashkit/mapped/record/events.hpp"
#include "crashkit/mapped/recover/workers.hpp"
#include "crashkit/search/search.hpp"

namespace cinnabar::crash {

// It joins the token of an image and that of a crash in its recovery.
inline constexpr std::string_view kThen = " then ";

struct MappedSubject {
    Play play;
    Workers& workers;
    Oracle check;
    const History& history;  // as it is at the event that is played
    // Records the recovery of this image, which is in the workers' memory. It is not set if the
    // stores of a recovery cannot be traced. Errors: io.
    std::function<Result<Play>(const sim::SparseView& image, Domain domain)> record_recovery = {};
    // For a command: its whole output, and a function that makes recoveries see only this much of
    // it. Errors: io.
    std::string_view output = {};
    std::function<Result<void>(uint64_t length)> show_output = {};
    std::function<explain::Deadline(const std::string& line)> promise_of = {};  // of that output
    // `play` does not run the workload, so the search may call it as often as it likes.
    bool is_recorded = false;
    std::function<void(const char* stage, const Search& search)> on_progress = {};
    // How a page shows the replay token of the violation with this index.
    std::function<std::string(const std::string& token, size_t index)> replay_text = {};
    // It gets that of each violation in the report.
    std::function<void(const explain::Finding& finding)> on_finding = {};
};

// Searches, tries fixes, and writes the files of the violations. Errors: those of `play`, and io if
// recoveries lack something before any violation is found.
Result<Report> test_mapped(const MappedSubject& subject, const Options& options,
                           const SearchLimits& limits);

// The tokens of a replay line, of which a second one is for the recovery. Errors: invalid_argument.
Result<std::vector<explain::Replay>> tokens_of(std::string_view line);
// Errors: invalid_argument (the line is malformed, or of another build or workload), io.
Result<sim::SparseBytes> replay_mapped(const MappedSubject& subject, std::string_view line);

}  // namespace cinnabar::crash
