// What `cinnabar crash run` is asked for, and how it starts programs.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "cinnabar/crash_directory.hpp"
#include "cinnabar/result.hpp"
#include "preload/notes.hpp"

namespace cinnabar::tool {

#ifdef CINNABAR_WITH_INSTRUCTIONS
inline constexpr bool kCanTraceInstructions = true;
#else
inline constexpr bool kCanTraceInstructions = false;
#endif

inline constexpr const char* kTransactionsRemark =
    "limit: a hardware transaction that stores to the file aborts while stores are traced, so only "
    "its fallback is tested, and a program without one never ends";

// What the command line asks for.
struct RunRequest {
    std::string file;  // Either this or the directory is set.
    std::string directory;
    std::string recover_command;
    std::string json_file;
    std::string junit_file;
    std::string accepted_file;
    std::string replay;
    std::string replayed_file;
    std::vector<std::string> workload;
    bool traces_calls_only = false;  // As for kCallsOnlyVariable.
    // A file uses only the sector size, the two time limits, `replies_acknowledge` and `search`.
    crash::DirectoryOptions options;

    const std::string& image_folder() const { return options.search.image_folder; }
    const std::string& page_folder() const { return options.search.page_folder; }
    std::string notes_folder() const { return image_folder() + "/cinnabar-run"; }
    Notes notes() const { return {notes_folder() + "/"}; }
    // Where the file is kept as it was before the run, for a replay.
    std::string before_folder() const { return image_folder() + "/cinnabar-before"; }
    // What gives the image of a replay line, for a shell. Violations are numbered from 0.
    std::string command_of(const std::string& line, size_t violation) const;
};

// In a child: becomes the command, or says why it cannot and exits with 127.
[[noreturn]] void execute(const std::vector<std::string>& command);

// A program that is recorded with the preloaded library.
struct Recorded {
    std::function<void()> become;  // It is called in a child, and does not return.
    std::string file;
    Notes notes;
    uint64_t sector_bytes = 0;
    std::chrono::milliseconds time_max{0};
    // Otherwise its other processes are killed when the first one ends.
    bool waits_for_descendants = false;
    bool is_traced = false;  // See workload_watcher.hpp.
    bool traces_calls_only = false;
};

// Returns how the program has ended, if not well: "the workload died: Killed". All its processes
// are killed if it takes too long, or if this program gets a signal. Errors: not_found (the library
// is not installed), io.
Result<std::string> record(const Recorded& program);
// The same without the library or a tracer.
Result<std::string> run_to_end(const Recorded& program);

}  // namespace cinnabar::tool
