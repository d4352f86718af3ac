// What `cinnabar crash run` is asked for, and how it starts programs.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "cinnabar/crash.hpp"
#include "cinnabar/result.hpp"
#include "preload/notes.hpp"

namespace cinnabar::tool {

// What the command line asks for.
struct RunRequest {
    std::string file;  // Either this or the directory is set.
    std::string directory;
    std::string model = "posix";
    uint64_t directory_bytes = uint64_t{4} << 30;
    std::string image_folder;
    std::string recover_command;
    std::string json_file;
    std::string page_folder;
    std::string replay;
    std::string replayed_file;
    uint64_t seed = 1;
    uint64_t images = 1000;
    uint64_t random_images = 100;
    uint64_t milliseconds = 10'000;
    uint64_t memory_bytes = uint64_t{1} << 30;
    uint64_t violations = 10;
    uint64_t recovery_crashes = 40;
    uint64_t fixes = 3;
    uint64_t workload_seconds = 600;
    uint64_t sector_bytes = 512;
    uint64_t seconds = 0;  // The time budget of the search; 0 selects the mode's default.
    uint32_t jobs = 1;
    std::vector<std::string> failing_calls;  // "sync", "write", "rename" and "kill"
    uint64_t failing_runs = 50;
    bool restarts = false;
    bool keeps_going = false;
    bool completes_rounds = false;
    std::string accepted_file;
    std::string junit_file;
    bool is_printed_only = false;
    bool uses_recording = false;
    std::vector<std::string> workload;

    crash::Options search_options() const;
    std::string notes_folder() const { return image_folder + "/cinnabar-run"; }
    Notes notes() const { return {notes_folder() + "/"}; }
    // Where the file is kept as it was before the run, for a replay.
    std::string before_folder() const { return image_folder + "/cinnabar-before"; }
    // What gives the image of a replay line, for a shell. Violations are numbered from 0.
    std::string command_of(const std::string& line, size_t violation) const;
};

// More than a year counts as a year.
std::chrono::milliseconds duration_of(uint64_t seconds);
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
};

// Returns how the program has ended, if not well: "the workload died: Killed". All its processes
// are killed if it takes too long, or if this program gets a signal. Errors: not_found (the library
// is not installed), io.
Result<std::string> record(const Recorded& program);

}  // namespace cinnabar::tool
